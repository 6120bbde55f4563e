package pgtest

import (
	"database/sql"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	_ "github.com/jackc/pgx/v5/stdlib" // the driver "pgx"

	"holdfast/internal/harness/port"
	"holdfast/internal/harness/proc"
)

// A Cluster is one running PostgreSQL server.
type Cluster struct {
	dir     string // data in data/, the socket in the directory itself
	port    int
	free    func() // gives the port back
	options []string
	onDisk  bool     // not in memory, even where there is such a place
	primary *Cluster // set for a replica
	account proc.Account
	server  proc.Program
}

// Start makes a cluster and starts it. Each option is a server setting
// ("max_connections=200"). The caller calls Stop.
func Start(options ...string) (*Cluster, error) { return start(&Cluster{options: options}) }

// StartOnDisk is Start for measurements: the data is below the temporary
// directory (TMPDIR), and what is committed is synced.
func StartOnDisk(options ...string) (*Cluster, error) {
	return start(&Cluster{options: append(options, "fsync=on"), onDisk: true})
}

func start(c *Cluster) (*Cluster, error) {
	addrs, free, err := port.Reserve(1)
	if err != nil {
		return nil, err
	}
	c.port, c.free = int(netip.MustParseAddrPort(addrs[0]).Port()), free
	if err = c.create(); err == nil {
		err = c.Run()
	}
	if err != nil {
		return nil, errors.Join(err, c.Stop())
	}
	return c, nil
}

// create initializes the data directory.
func (c *Cluster) create() error {
	initdb, err := proc.Find("initdb", "postgresql")
	if err != nil {
		return err
	}
	bypassWrapper()
	if c.account, err = proc.AccountOf("postgres"); err != nil {
		return err
	}
	if c.dir, err = c.account.TempDir("pgtest-", c.onDisk); err != nil {
		return err
	}
	// SIGQUIT is PostgreSQL's immediate shutdown.
	c.server = proc.Program{Dir: c.dir, Account: c.account, StopSignal: syscall.SIGQUIT}
	if c.primary != nil {
		return c.copyPrimary()
	}
	c.server.Args = []string{initdb, "--no-sync", "-A", "trust", "-U", "postgres", "--locale=C", "-E", "UTF8", "-D", c.data()}
	return c.server.Run()
}

func (c *Cluster) data() string { return filepath.Join(c.dir, "data") }

// Run starts the server of a cluster that does not run, and waits until it
// answers.
func (c *Cluster) Run() error {
	if err := c.launch(); err != nil {
		return err
	}
	return await(&c.server, c.DSN("postgres"))
}

// launch starts the server, with further settings for this run.
func (c *Cluster) launch(options ...string) error {
	postgres, err := proc.Find("postgres", "postgresql")
	if err != nil {
		return err
	}
	args := []string{postgres, "-D", c.data(), "-p", strconv.Itoa(c.port), "-k", c.dir, "-c", "listen_addresses=127.0.0.1",
		"-c", "fsync=off", "-c", "max_connections=300", "-c", "shared_buffers=16MB", "-c", "autovacuum_naptime=1h", "-c", "max_prepared_transactions=10"}
	for _, o := range slices.Concat(c.options, options) {
		args = append(args, "-c", o)
	}
	c.server.Args = args
	return c.server.Start()
}

// await waits until the server accepts connections at dsn.
func await(server *proc.Program, dsn string) error {
	db, err := sql.Open("pgx", dsn)
	if err != nil {
		return err
	}
	defer db.Close()
	return server.Await("a connection", func() bool { return db.Ping() == nil })
}

// DSN returns the address of a database, over the server's socket.
func (c *Cluster) DSN(database string) string {
	return fmt.Sprintf("postgres://postgres@/%s?host=%s&port=%d", url.PathEscape(database), url.QueryEscape(c.dir), c.port)
}

// TCP returns the address of a database, over the loopback.
func (c *Cluster) TCP(database string) string {
	return fmt.Sprintf("postgres://postgres@127.0.0.1:%d/%s", c.port, url.PathEscape(database))
}

// Port returns the server's port, on the loopback.
func (c *Cluster) Port() int { return c.port }

// Dir returns the directory that Stop removes.
func (c *Cluster) Dir() string { return c.dir }

// Err returns an error if the server has exited by itself.
func (c *Cluster) Err() error { return c.server.Err() }

// PID returns the ID of the server's main process.
func (c *Cluster) PID() int { return c.server.Process().PID() }

// Log returns what the server wrote so far.
func (c *Cluster) Log() string { return c.server.Output() }

// End ends the server without a checkpoint, as a crash would, and keeps the
// data; Run starts it again.
func (c *Cluster) End() error { return c.server.Stop() }

// RunAsStandby starts the server of a cluster that does not run as a standby,
// which can be read and not written.
func (c *Cluster) RunAsStandby() error {
	if err := c.markAsStandby(); err != nil {
		return err
	}
	return c.Run()
}

// RunWithoutLogins is RunAsStandby for a server that refuses all logins, as during its recovery.
func (c *Cluster) RunWithoutLogins() error {
	if err := c.markAsStandby(); err != nil {
		return err
	}
	if err := c.launch("hot_standby=off"); err != nil {
		return err
	}
	return c.server.Await("its recovery", func() bool { return strings.Contains(c.Log(), "entering standby mode") })
}

// Promote makes a standby the primary.
func (c *Cluster) Promote() error {
	control, err := proc.Find("pg_ctl", "postgresql")
	if err != nil {
		return err
	}
	promote := proc.Program{Args: []string{control, "promote", "-D", c.data()}, Dir: c.dir, Account: c.account}
	return promote.Run()
}

func (c *Cluster) markAsStandby() error {
	path := filepath.Join(c.data(), "standby.signal")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		return err
	}
	return c.account.Own(path)
}

// Stop ends the server and removes everything.
func (c *Cluster) Stop() error {
	err := c.server.Stop()
	c.free()
	return errors.Join(err, os.RemoveAll(c.dir))
}
