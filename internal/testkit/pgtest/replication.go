package pgtest

import (
	"net/netip"
	"syscall"
	"testing"

	"holdfast/internal/harness/port"
	"holdfast/internal/harness/proc"
)

// Standby starts a standby from a base backup of c, and stops it when the test
// ends. It follows no server until the caller sets primary_conninfo.
func (c *Cluster) Standby(t testing.TB) *Cluster {
	t.Helper()
	backup, err := proc.Find("pg_basebackup", "postgresql")
	if err != nil {
		t.Fatal(err)
	}
	s := &Cluster{port: int(netip.MustParseAddrPort(port.For(t)).Port()), free: func() {}, options: c.options, account: c.account}
	if s.dir, err = s.account.TempDir("pgtest-", false); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Stop() })
	s.server = proc.Program{Dir: s.dir, Account: s.account, StopSignal: syscall.SIGQUIT}
	s.server.Args = []string{backup, "--no-sync", "--checkpoint=fast", "-d", c.TCP("postgres"), "-D", s.data()}
	if err = s.server.Run(); err == nil {
		err = s.RunAsStandby()
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// Shutdown ends the server after its standbys have received its whole log.
func (c *Cluster) Shutdown() error {
	c.server.StopSignal = syscall.SIGINT
	defer func() { c.server.StopSignal = syscall.SIGQUIT }()
	return c.server.Stop()
}
