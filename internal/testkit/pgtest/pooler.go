package pgtest

import (
	"fmt"
	"net/netip"
	"testing"

	"holdfast/internal/harness/port"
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
	b := testutil.Must(c.startBouncer(role, listenPort, settings, func() {}))(t)
	t.Cleanup(func() { _ = b.Close() })
	return b.DSN
}
