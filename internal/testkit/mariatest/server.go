package mariatest

import (
	"bytes"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"

	"github.com/go-sql-driver/mysql" // also the driver "mysql"

	"holdfast/internal/harness/port"
	"holdfast/internal/harness/proc"
)

// A Server is one running MariaDB or MySQL.
type Server struct {
	dir    string // data in data/, the socket in the directory itself
	port   int
	free   func() // gives the port back
	server proc.Program

	isMySQL bool
}

// Start makes a MariaDB server and starts it. Each option is a server setting
// ("--log-bin"). The caller calls Stop.
func Start(options ...string) (*Server, error) { return start((*Server).create, false, options) }

// StartOnDisk is Start for measurements: the data is below the temporary
// directory (TMPDIR).
func StartOnDisk(options ...string) (*Server, error) { return start((*Server).create, true, options) }

func start(create func(*Server, bool, []string) error, onDisk bool, options []string) (*Server, error) {
	addrs, free, err := port.Reserve(1)
	if err != nil {
		return nil, err
	}
	s := &Server{port: int(netip.MustParseAddrPort(addrs[0]).Port()), free: free}
	if err = create(s, onDisk, options); err == nil {
		err = s.Run()
	}
	if err != nil {
		return nil, errors.Join(err, s.Stop())
	}
	return s, nil
}

// create initializes the data directory and prepares the server's command line.
func (s *Server) create(onDisk bool, options []string) error {
	mariadbd, err := proc.Find("mariadbd", "mariadb-server")
	if err != nil {
		return err
	}
	account, err := proc.AccountOf("mysql")
	if err != nil {
		return err
	}
	if s.dir, err = account.TempDir("mariatest-", onDisk); err != nil {
		return err
	}
	env := []string{"TMPDIR=" + s.dir} // a place where the account may write
	s.server = proc.Program{Dir: s.dir, Env: env, Account: account, Args: append([]string{
		mariadbd, "--no-defaults", "--datadir=" + s.data(), "--socket=" + s.socket(), "--port=" + strconv.Itoa(s.port), "--bind-address=127.0.0.1",
		"--skip-name-resolve", "--innodb-buffer-pool-size=32M", "--innodb-log-file-size=16M", "--max-connections=500",
	}, options...)}
	install := proc.Program{Dir: s.dir, Env: env, Account: account, Args: []string{
		"mariadb-install-db", "--no-defaults", "--datadir=" + s.data(), "--auth-root-authentication-method=normal", "--skip-test-db", "--skip-name-resolve",
	}}
	return install.Run()
}

func (s *Server) data() string   { return filepath.Join(s.dir, "data") }
func (s *Server) socket() string { return filepath.Join(s.dir, "s") }

// Run starts a server that does not run, and waits until it answers.
func (s *Server) Run() error {
	if err := s.server.Start(); err != nil {
		return err
	}
	if err := s.awaitReady(); err != nil {
		return err
	}
	return s.openTCP()
}

func (s *Server) awaitReady() error {
	config, err := mysql.ParseDSN(s.DSN(""))
	if err != nil {
		return err
	}
	config.Logger = log.New(bytes.NewBuffer(nil), "", 0) // it is expected not to answer at first
	connector, err := mysql.NewConnector(config)
	if err != nil {
		return err
	}
	db := sql.OpenDB(connector)
	defer db.Close()
	return s.server.Await("a connection", func() bool { return db.Ping() == nil })
}

// openTCP lets root in over the loopback, as over the socket.
func (s *Server) openTCP() error {
	if s.isMySQL {
		return nil // its data directory already has that user
	}
	return s.exec("CREATE OR REPLACE USER root@127.0.0.1", "GRANT ALL ON *.* TO root@127.0.0.1 WITH GRANT OPTION")
}

func (s *Server) exec(texts ...string) error {
	db, err := sql.Open("mysql", s.DSN(""))
	if err != nil {
		return err
	}
	defer db.Close()
	for _, text := range texts {
		if _, err := db.Exec(text); err != nil {
			return fmt.Errorf("mariatest: %s: %w", text, err)
		}
	}
	return nil
}

// DSN returns the address of a database, over the server's socket.
func (s *Server) DSN(database string) string {
	return fmt.Sprintf("root@unix(%s)/%s", s.socket(), database)
}

// TCP returns the address of a database, over the loopback.
func (s *Server) TCP(database string) string {
	return fmt.Sprintf("root@tcp(127.0.0.1:%d)/%s", s.port, database)
}

// URL returns the address of a database as holdfast takes it.
func (s *Server) URL(database string) string {
	return fmt.Sprintf("mysql://root@127.0.0.1:%d/%s", s.port, database)
}

// Port returns the server's port, on the loopback.
func (s *Server) Port() int { return s.port }

// Log returns what the server wrote so far.
func (s *Server) Log() string { return s.server.Output() }

// End kills the server, as a crash would, and keeps the data; Run starts it
// again.
func (s *Server) End() error { return s.server.Stop() }

// Stop ends the server and removes everything.
func (s *Server) Stop() error {
	err := s.End()
	s.free()
	return errors.Join(err, os.RemoveAll(s.dir))
}
