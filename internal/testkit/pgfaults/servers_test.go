//go:build integration

package pgfaults

import (
	"testing"

	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

// A script stands in for PgBouncer, because only some of its releases have the crash.
func TestPgBouncerIsRestartedOnlyAfterItsKnownCrash(t *testing.T) {
	const known = "FATAL @src/objects.c:1060 in function disconnect_client(): bad client state: 0"
	for log, want := range map[string]bool{known: true, "FATAL out of memory": false, known + "\nLOG process up": false} {
		script := []string{"sh", "-c", `echo "$0"; exit 1`, log}
		s := Servers{bouncer: &pgtest.Bouncer{Program: proc.Program{Args: script}}}
		testutil.Check(t, s.bouncer.Start())
		t.Cleanup(s.bouncer.Kill)
		first := s.bouncer.Process()
		<-first.Done()

		restarted, err := s.RestartCrashedPooler()
		if restarted != want || (s.bouncer.Process() != first) != want || (err == nil) != want {
			t.Errorf("after %q: restarted: %t, error: %v", log, restarted, err)
		}
	}
}
