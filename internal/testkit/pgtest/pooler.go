package pgtest

import (
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"holdfast/internal/harness/port"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/testutil"
)

// Pooler starts a real PgBouncer before the cluster, which pools by mode: session,
// transaction or statement. It returns how to reach a database through it, and ends
// with the test.
func (c *Cluster) Pooler(t testing.TB, mode string) (dsn func(database string) string) {
	t.Helper()
	return c.startPooler(t, "postgres", "6432", "listen_addr =\npool_mode = "+mode)
}

// TransactionPooler starts a PgBouncer in transaction mode on the loopback, and returns
// its address. It logs in as role, and gives consecutive transactions different sessions.
func (c *Cluster) TransactionPooler(t testing.TB, role string) (addr string) {
	t.Helper()
	addr = port.For(t)
	c.startPooler(t, role, fmt.Sprint(netip.MustParseAddrPort(addr).Port()), `listen_addr = 127.0.0.1
pool_mode = transaction
server_round_robin = 1
min_pool_size = 3
ignore_startup_parameters = extra_float_digits`)
	return addr
}

// SessionPooler is like TransactionPooler, but each client keeps its server connection.
func (c *Cluster) SessionPooler(t testing.TB, role string) (addr string) {
	t.Helper()
	addr = port.For(t)
	c.startPooler(t, role, fmt.Sprint(netip.MustParseAddrPort(addr).Port()), `listen_addr = 127.0.0.1
ignore_startup_parameters = extra_float_digits`)
	return addr
}

// startPooler returns how to reach a database through the pooler's Unix socket.
func (c *Cluster) startPooler(t testing.TB, role, listenPort, settings string) (dsn func(database string) string) {
	t.Helper()
	pgbouncer := testutil.Must(proc.Find("pgbouncer", "pgbouncer"))(t)
	dir := testutil.Must(c.account.TempDir("pooler-", true))(t)
	t.Cleanup(func() { os.RemoveAll(dir) })
	config := filepath.Join(dir, "ini")
	text := fmt.Sprintf(`[databases]
* = host=%[1]s port=%[2]d user=%[4]s
[pgbouncer]
listen_port = %[5]s
unix_socket_dir = %[3]s
auth_type = any
%[6]s
`, c.dir, c.port, dir, role, listenPort, settings)
	testutil.Check(t, os.WriteFile(config, []byte(text), 0o644))
	server := &proc.Program{Args: []string{pgbouncer, config}, Dir: dir, Account: c.account}
	testutil.Check(t, server.Start())
	t.Cleanup(func() { _ = server.Stop() })
	dsn = func(database string) string {
		// What was prepared in one session is not there in the next.
		return fmt.Sprintf("postgres://postgres@/%s?host=%s&port=%s&default_query_exec_mode=exec", url.PathEscape(database), url.QueryEscape(dir), listenPort)
	}
	testutil.Check(t, await(server, dsn("postgres")))
	return dsn
}
