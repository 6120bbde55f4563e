package pgtest

import (
	"net/netip"
	"syscall"
	"testing"

	"holdfast/internal/harness/port"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/testutil"
)

// Standby starts a standby from a base backup of c, and stops it when the test
// ends. It follows no server until the caller sets primary_conninfo.
func (c *Cluster) Standby(t testing.TB) *Cluster {
	t.Helper()
	backup := testutil.Must(proc.Find("pg_basebackup", "postgresql"))(t)
	s := &Cluster{port: int(netip.MustParseAddrPort(port.For(t)).Port()), free: func() {}, options: c.options, account: c.account}
	s.dir = testutil.Must(s.account.TempDir("pgtest-", false))(t)
	t.Cleanup(func() { _ = s.Stop() })
	s.server = proc.Program{Dir: s.dir, Account: s.account, StopSignal: syscall.SIGQUIT}
	s.server.Args = []string{backup, "--no-sync", "--checkpoint=fast", "-d", c.TCP("postgres"), "-D", s.data()}
	testutil.Check(t, s.server.Run())
	testutil.Check(t, s.RunAsStandby())
	return s
}

// Shutdown ends the server after its standbys have received its whole log.
func (c *Cluster) Shutdown() error {
	c.server.StopSignal = syscall.SIGINT
	defer func() { c.server.StopSignal = syscall.SIGQUIT }()
	return c.server.Stop()
}
