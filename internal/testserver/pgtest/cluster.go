package pgtest

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib" // the driver "pgx"

	"holdfast/internal/port"
	"holdfast/internal/testserver/account"
)

// patience is how long a cluster may take to start and to stop.
const patience = 2 * time.Minute

// A Cluster is one running PostgreSQL server.
type Cluster struct {
	dir     string // data in data/, the socket in the directory itself
	port    int
	free    func() // gives the port back
	options []string
	onDisk  bool // not in memory, even where there is such a place
	account account.Account
	server  *exec.Cmd
	log     *os.File
	ended   chan struct{} // closed when the server was waited for
}

// Start makes a cluster and starts it. Each option is a server setting
// ("max_connections=200"). The caller calls Stop.
func Start(options ...string) (*Cluster, error) { return start(&Cluster{options: options}) }

// StartOnDisk is Start for measurements: the data is below the temporary
// directory (TMPDIR), and what is committed is synced.
func StartOnDisk(options ...string) (*Cluster, error) {
	return start(&Cluster{options: append(options, "fsync=on"), onDisk: true})
}

func start(c *Cluster) (_ *Cluster, err error) {
	if c.account, err = account.Of("postgres"); err != nil {
		return nil, err
	}
	initdb, err := program("initdb")
	if err != nil {
		return nil, err
	}
	if c.dir, err = c.directory(); err != nil {
		return nil, err
	}
	made := false
	defer func(dir string) {
		if !made {
			if c.free != nil {
				c.free()
			}
			os.RemoveAll(dir)
		}
	}(c.dir)
	if err := c.account.Own(c.dir); err != nil {
		return nil, err
	}
	if c.log, err = os.Create(filepath.Join(c.dir, "log")); err != nil {
		return nil, err
	}
	addrs, free, err := port.Reserve(1)
	if err != nil {
		return nil, err
	}
	c.port, c.free = int(netip.MustParseAddrPort(addrs[0]).Port()), free
	prepare := exec.Command(initdb, "--no-sync", "-A", "trust", "-U", "postgres", "--locale=C", "-E", "UTF8", "-D", c.data())
	prepare.SysProcAttr = c.account.Attributes(syscall.SIGQUIT) // PostgreSQL's immediate shutdown
	prepare.Dir = c.dir
	runtime.LockOSThread() // another's end of this thread would be taken for that of the process
	out, err := prepare.CombinedOutput()
	runtime.UnlockOSThread()
	if err != nil {
		return nil, fmt.Errorf("pgtest: initdb: %w\n%s", err, out)
	}
	if err := c.Run(); err != nil {
		return nil, err
	}
	made = true
	return c, nil
}

// directory makes the directory, with a short path: a socket's may have a
// hundred bytes only.
func (c *Cluster) directory() (string, error) {
	if !c.onDisk {
		if dir, err := os.MkdirTemp("/dev/shm", "pgtest-"); err == nil {
			return dir, nil
		}
	}
	return os.MkdirTemp("", "pgtest-")
}

func (c *Cluster) data() string { return filepath.Join(c.dir, "data") }

// program finds one of PostgreSQL's programs.
func program(name string) (string, error) {
	if path, err := exec.LookPath(name); err == nil {
		return path, nil
	}
	found, err := filepath.Glob("/usr/lib/postgresql/*/bin/" + name)
	if err != nil || len(found) == 0 {
		return "", fmt.Errorf("pgtest: there is no %s: install PostgreSQL (Debian: apt-get install postgresql)", name)
	}
	return found[len(found)-1], nil
}

// Run starts the server of a cluster that does not run, and waits until it
// answers.
func (c *Cluster) Run() error {
	postgres, err := program("postgres")
	if err != nil {
		return err
	}
	return c.run(postgres)
}

func (c *Cluster) run(postgres string) (err error) {
	args := []string{"-D", c.data(), "-p", strconv.Itoa(c.port), "-k", c.dir, "-c", "listen_addresses=127.0.0.1",
		"-c", "fsync=off", "-c", "max_connections=300", "-c", "shared_buffers=16MB", "-c", "autovacuum_naptime=1h", "-c", "max_prepared_transactions=10"}
	for _, o := range c.options {
		args = append(args, "-c", o)
	}
	c.server = exec.Command(postgres, args...)
	c.server.SysProcAttr = c.account.Attributes(syscall.SIGQUIT) // PostgreSQL's immediate shutdown
	c.server.Dir = c.dir
	c.server.Stdout, c.server.Stderr = c.log, c.log
	if c.ended, err = tied(c.server); err != nil {
		return err
	}
	return c.awaitReady()
}

// tied starts a program that the kernel ends with this one. The channel is closed
// when it was waited for.
func tied(cmd *exec.Cmd) (ended chan struct{}, err error) {
	ended = make(chan struct{})
	started := make(chan error)
	go func() {
		// The parent-death signal comes when this thread ends, so it stays.
		runtime.LockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			_ = cmd.Wait()
			close(ended)
		}
	}()
	return ended, <-started
}

func (c *Cluster) awaitReady() error { return await(c.DSN("postgres"), c.ended, c.log.Name()) }

// await waits until a server answers that ends with a channel.
func await(dsn string, ended chan struct{}, log string) error {
	db, err := sql.Open("pgx", dsn)
	if err != nil {
		return err
	}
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
		case <-ended:
			text, _ := os.ReadFile(log)
			return fmt.Errorf("pgtest: the server ended at once:\n%s", tail(text))
		case <-ctx.Done():
			return fmt.Errorf("pgtest: the server does not answer: %w", err)
		case <-again.C:
		}
	}
}

func tail(text []byte) []byte {
	const most = 4000
	return bytes.ToValidUTF8(text[max(0, len(text)-most):], nil)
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

// Log returns what the server wrote so far.
func (c *Cluster) Log() string {
	text, err := os.ReadFile(c.log.Name())
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// End ends the server without a checkpoint, as a crash would, and keeps the
// data; Run starts it again.
func (c *Cluster) End() error { return c.end(syscall.SIGQUIT) }

func (c *Cluster) end(sig syscall.Signal) error {
	_ = c.server.Process.Signal(sig) // it may have ended already
	timer := time.NewTimer(patience)
	defer timer.Stop()
	select {
	case <-c.ended:
		return nil
	case <-timer.C:
		return errors.New("pgtest: the server does not end")
	}
}

// RunAsStandby starts the server of a cluster that does not run as a standby,
// which can be read and not written.
func (c *Cluster) RunAsStandby() error {
	signal := filepath.Join(c.data(), "standby.signal")
	if err := os.WriteFile(signal, nil, 0o600); err != nil {
		return err
	}
	if err := c.account.Own(signal); err != nil {
		return err
	}
	return c.Run()
}

// Stop ends the server and removes everything.
func (c *Cluster) Stop() error {
	err := c.end(syscall.SIGQUIT)
	c.free()
	return errors.Join(err, c.log.Close(), os.RemoveAll(c.dir))
}
