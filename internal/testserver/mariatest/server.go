package mariatest

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"time"

	"github.com/go-sql-driver/mysql" // also the driver "mysql"
	"syscall"

	"holdfast/internal/port"
	"holdfast/internal/testserver/account"
)

// patience is how long a server may take to start and to stop.
const patience = 2 * time.Minute

// A Server is one running MariaDB.
type Server struct {
	dir     string // data in data/, the socket in the directory itself
	port    int
	free    func() // gives the port back
	options []string
	account account.Account
	server  *exec.Cmd
	log     *os.File
	ended   chan struct{} // closed when the server was waited for
}

// Start makes a server and starts it. Each option is a server setting
// ("--log-bin"). The caller calls Stop.
func Start(options ...string) (*Server, error) {
	dir, err := os.MkdirTemp("/dev/shm", "mariatest-")
	if err != nil {
		dir, err = os.MkdirTemp("", "mariatest-")
	}
	if err != nil {
		return nil, err
	}
	return start(dir, options)
}

// StartOnDisk is Start for measurements: the data is below the temporary
// directory (TMPDIR).
func StartOnDisk(options ...string) (*Server, error) {
	dir, err := os.MkdirTemp("", "mariatest-")
	if err != nil {
		return nil, err
	}
	return start(dir, options)
}

func start(dir string, options []string) (_ *Server, err error) {
	s := &Server{dir: dir, options: options}
	made := false
	defer func() {
		if !made {
			if s.free != nil {
				s.free()
			}
			os.RemoveAll(dir)
		}
	}()
	addrs, free, err := port.Reserve(1)
	if err != nil {
		return nil, err
	}
	s.port, s.free = int(netip.MustParseAddrPort(addrs[0]).Port()), free
	if s.account, err = account.Of("mysql"); err != nil {
		return nil, err
	}
	install, err := program("mariadb-install-db")
	if err != nil {
		return nil, err
	}
	if err := s.account.Own(dir); err != nil {
		return nil, err
	}
	if s.log, err = os.Create(filepath.Join(dir, "log")); err != nil {
		return nil, err
	}
	prepare := exec.Command(install, "--no-defaults", "--datadir="+s.data(), "--auth-root-authentication-method=normal", "--skip-test-db", "--skip-name-resolve")
	prepare.SysProcAttr = s.account.Attributes(syscall.SIGKILL)
	prepare.Dir, prepare.Env = dir, s.environment()
	runtime.LockOSThread() // another's end of this thread would be taken for that of the process
	out, err := prepare.CombinedOutput()
	runtime.UnlockOSThread()
	if err != nil {
		return nil, fmt.Errorf("mariatest: mariadb-install-db: %w\n%s", err, out)
	}
	if err := s.Run(); err != nil {
		return nil, err
	}
	made = true
	return s, nil
}

func (s *Server) data() string   { return filepath.Join(s.dir, "data") }
func (s *Server) socket() string { return filepath.Join(s.dir, "s") }

// environment has the server keep its temporary files where it may write.
func (s *Server) environment() []string { return append(os.Environ(), "TMPDIR="+s.dir) }

// program finds one of MariaDB's programs.
func program(name string) (string, error) {
	for _, at := range []string{name, filepath.Join("/usr/sbin", name)} {
		if path, err := exec.LookPath(at); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("mariatest: there is no %s: install MariaDB (Debian: apt-get install mariadb-server)", name)
}

// Run starts a server that does not run, and waits until it answers.
func (s *Server) Run() error {
	mariadbd, err := program("mariadbd")
	if err != nil {
		return err
	}
	if err := s.run(mariadbd); err != nil {
		return err
	}
	return s.openTCP()
}

func (s *Server) run(mariadbd string) error {
	args := []string{"--no-defaults", "--datadir=" + s.data(), "--socket=" + s.socket(), "--port=" + strconv.Itoa(s.port), "--bind-address=127.0.0.1",
		"--skip-name-resolve", "--innodb-buffer-pool-size=32M", "--innodb-log-file-size=16M", "--max-connections=200"}
	s.server = exec.Command(mariadbd, append(args, s.options...)...)
	s.server.SysProcAttr = s.account.Attributes(syscall.SIGKILL)
	s.server.Dir, s.server.Env = s.dir, s.environment()
	s.server.Stdout, s.server.Stderr = s.log, s.log
	s.ended = make(chan struct{})
	started := make(chan error)
	server, ended := s.server, s.ended
	go func() {
		// The parent-death signal comes when this thread ends, so it stays.
		runtime.LockOSThread()
		err := server.Start()
		started <- err
		if err == nil {
			_ = server.Wait()
			close(ended)
		}
	}()
	if err := <-started; err != nil {
		return err
	}
	return s.awaitReady()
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
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	again := time.NewTicker(20 * time.Millisecond)
	defer again.Stop()
	for {
		if err = db.PingContext(ctx); err == nil {
			return nil
		}
		select {
		case <-s.ended:
			return fmt.Errorf("mariatest: the server ended at once:\n%s", s.Log())
		case <-ctx.Done():
			return fmt.Errorf("mariatest: the server does not answer: %w", err)
		case <-again.C:
		}
	}
}

// openTCP lets root in over the loopback, as over the socket.
func (s *Server) openTCP() error {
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

// Log returns the end of what the server wrote so far.
func (s *Server) Log() string {
	const most = 4000
	text, err := os.ReadFile(s.log.Name())
	if err != nil {
		return err.Error()
	}
	return string(bytes.ToValidUTF8(text[max(0, len(text)-most):], nil))
}

// End kills the server, as a crash would, and keeps the data; Run starts it
// again.
func (s *Server) End() error {
	_ = s.server.Process.Kill() // it may have ended already
	timer := time.NewTimer(patience)
	defer timer.Stop()
	select {
	case <-s.ended:
		return nil
	case <-timer.C:
		return errors.New("mariatest: the server does not end")
	}
}

// Stop ends the server and removes everything.
func (s *Server) Stop() error {
	err := s.End()
	s.free()
	return errors.Join(err, s.log.Close(), os.RemoveAll(s.dir))
}
