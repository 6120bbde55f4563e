package pgtest

import (
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"holdfast/internal/harness/port"
	"holdfast/internal/harness/proc"
)

// A Bouncer is a running PgBouncer. Its program can be paused, killed and started again.
type Bouncer struct {
	proc.Program
	role, port, settings string
	free                 func() // releases the port
}

// StartBouncer starts a PgBouncer in transaction mode, which gives consecutive transactions
// different sessions and reconnects at once after an outage. Each setting is a further line of its
// configuration. The caller calls Close.
func (c *Cluster) StartBouncer(settings ...string) (*Bouncer, error) {
	return c.startOnLoopback(strings.Join(settings, "\n"))
}

// StartSecureBouncer is StartBouncer after [Cluster.Secure]. Its TCP connections need TLS, with the
// server's certificate.
func (c *Cluster) StartSecureBouncer() (*Bouncer, error) {
	return c.startOnLoopback(fmt.Sprintf(`client_tls_sslmode = require
client_tls_cert_file = %[1]s/server.crt
client_tls_key_file = %[1]s/server.key`, c.data()))
}

// Port returns the pooler's port.
func (b *Bouncer) Port() string { return b.port }

func (c *Cluster) startOnLoopback(settings string) (*Bouncer, error) {
	addrs, free, err := port.Reserve(1)
	if err != nil {
		return nil, err
	}
	return c.startBouncer("postgres", fmt.Sprint(netip.MustParseAddrPort(addrs[0]).Port()), `listen_addr = 127.0.0.1
pool_mode = transaction
server_round_robin = 1
server_login_retry = 0.1
`+settings, free)
}

func (c *Cluster) startBouncer(role, listenPort, settings string, free func()) (b *Bouncer, err error) {
	b = &Bouncer{role: role, port: listenPort, settings: settings, free: free}
	if err := b.create(c); err != nil {
		return nil, errors.Join(err, b.Close())
	}
	return b, nil
}

func (b *Bouncer) create(c *Cluster) error {
	pgbouncer, err := proc.Find("pgbouncer", "pgbouncer")
	if err != nil {
		return err
	}
	if b.Dir, err = c.account.TempDir("pgtest-pooler-", true); err != nil {
		return err
	}
	b.Args, b.Account = []string{pgbouncer, b.config()}, c.account
	if err := b.writeConfig(c); err != nil {
		return err
	}
	return b.Serve()
}

func (b *Bouncer) config() string { return filepath.Join(b.Dir, "ini") }

func (b *Bouncer) writeConfig(c *Cluster) error {
	text := fmt.Sprintf(`[databases]
* = host=%s port=%d user=%s
[pgbouncer]
listen_port = %s
unix_socket_dir = %s
auth_type = any
%s
`, c.dir, c.port, b.role, b.port, b.Dir, b.settings)
	return os.WriteFile(b.config(), []byte(text), 0o644)
}

// Serve starts the program, and waits until it reaches the server.
func (b *Bouncer) Serve() error {
	if err := b.Start(); err != nil {
		return err
	}
	return await(&b.Program, b.DSN("postgres"))
}

// PointTo makes the running pooler use another server, as after a promotion.
func (b *Bouncer) PointTo(c *Cluster) error {
	if err := b.writeConfig(c); err != nil {
		return err
	}
	return b.Signal(syscall.SIGHUP)
}

// DSN returns the address of a database, over the pooler's socket.
func (b *Bouncer) DSN(database string) string {
	// What was prepared in one session is not there in the next.
	return fmt.Sprintf("postgres://postgres@/%s?host=%s&port=%s&default_query_exec_mode=exec", url.PathEscape(database), url.QueryEscape(b.Dir), b.port)
}

// Close ends the pooler and removes its files.
func (b *Bouncer) Close() error {
	err := b.Stop()
	b.free()
	return errors.Join(err, os.RemoveAll(b.Dir))
}
