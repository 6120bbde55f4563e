//go:build !portable

package supervise

import (
	"os"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/internal/harness/proc"
)

// A command that got an earlier SIGHUP at its start would die of it.
func TestReloadWaitsOnlyForALaunchedCommand(t *testing.T) {
	for _, c := range []struct {
		signal            unix.Signal
		reloads, launched bool
		pending           int
	}{
		{unix.SIGHUP, true, false, 0},
		{unix.SIGHUP, true, true, 1},
		{unix.SIGHUP, false, false, 1},
		{unix.SIGTERM, true, false, 1},
	} {
		w := &wrapper{cmd: Command{Reloads: c.reloads}, launched: c.launched, guardPID: os.Getpid()}
		w.forward(c.signal)
		if len(w.pending) != c.pending {
			t.Errorf("%+v: the pending signals are %v", c, w.pending)
		}
	}
}

func TestReloadAfterTheExitSignalsNothing(t *testing.T) {
	heir, err := proc.Start(exec.Command("sleep", "1000")) // of the command's ID
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(heir.Kill)
	(&guardian{pgid: heir.PID(), exited: 1}).reload()
	_ = heir.Signal(unix.SIGTERM)
	if err := heir.Wait(); err == nil || err.Error() != "signal: terminated" {
		t.Errorf("the process ended with %v, want SIGTERM", err)
	}
}
