//go:build !portable

package supervise

import (
	"context"
	"os"
	"os/exec"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/internal/harness/proc"
)

// Once the guardian has sent SIGTERM, the wrapper's own schedule stands too: a
// guardian that is stopped from then on must not win the command more time.
func TestRenewalAfterSIGTERMMovesNothing(t *testing.T) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(pair[1])
	l := &renewedLease{ttl: 10 * time.Second}
	w := &wrapper{cmd: Command{Grace: time.Second, Lease: l, Logf: t.Logf}}
	if w.conn, err = newConn(pair[0]); err != nil {
		t.Fatal(err)
	}
	defer w.conn.file.Close()
	w.extend()
	before := w.backup.killAt
	if before == 0 {
		t.Fatal("no schedule")
	}
	l.ttl = 20 * time.Second
	w.extend()
	if w.backup.killAt <= before {
		t.Fatal("a renewal does not count")
	}
	before = w.backup.killAt
	w.handleReport(report{Event: reportTermed})
	l.ttl = 30 * time.Second
	w.extend()
	if w.backup.killAt != before || w.deadline != before {
		t.Errorf("the end was moved by %v after SIGTERM", w.backup.killAt-before)
	}
}

// Each supervisor sends SIGKILL itself at the deadline. A wrapper that relied on a
// stopped guardian would need two more seconds to find that it does not answer.
func TestEitherKillsAtTheDeadline(t *testing.T) {
	const deadline = time.Hour
	sleeper := func() *proc.Process {
		p, err := proc.Start(exec.Command("sleep", "1000"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
		return p
	}
	afterSIGTERM := schedule{killAt: deadline, set: true, termed: true}
	guarded, wrapped, unresponsive := sleeper(), sleeper(), sleeper()
	g := &guardian{pgid: guarded.PID(), lease: afterSIGTERM}
	w := &wrapper{
		cmd: Command{Logf: t.Logf}, pgid: wrapped.PID(), backup: afterSIGTERM,
		guardPID: unresponsive.PID(), gone: make(chan error, 1),
	}
	for name, c := range map[string]struct {
		enforce func(instant) instant
		command *proc.Process
	}{"guardian": {g.enforce, guarded}, "wrapper": {w.enforceBackup, wrapped}} {
		if next := c.enforce(deadline - 1); next != deadline {
			t.Errorf("the %s sets its timer to %v, want %v", name, next, deadline)
		}
		c.enforce(deadline)
		_ = c.command.Signal(unix.SIGTERM) // has no effect after SIGKILL
		if err := c.command.Wait(); err == nil || err.Error() != "signal: killed" {
			t.Errorf("the %s's command ended with %v, want SIGKILL", name, err)
		}
	}
}

// A renewedLease always has its full TTL left.
type renewedLease struct{ ttl time.Duration }

func (l *renewedLease) Deadline() time.Duration  { return l.ttl }
func (l *renewedLease) Context() context.Context { return context.Background() }

// Of two holders that die at once the first to close its write end must be
// heard, and the kernel closes from the highest number down.
func TestTieClosesWriteEndsFirst(t *testing.T) {
	t.Parallel()
	lifeline, err := newLifeline()
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		for _, fd := range []int{lifeline.wrapperRead, lifeline.wrapperWrite, lifeline.guardianRead, lifeline.guardianWrite} {
			unix.Close(fd)
		}
	}()
	if lifeline.wrapperWrite < lifeline.wrapperRead || lifeline.guardianWrite < lifeline.guardianRead {
		t.Errorf("%+v: a write end lies below a read end", lifeline)
	}
}

// The relay of --fence extends a lease without announcing it. The wrapper must pass that on
// before the guardian sends SIGTERM, but need not wake between punctual renewals.
func TestWrapperPollsOnlyWhenARenewalIsLate(t *testing.T) {
	w, _ := newSupervisors(t, time.Hour, 10*time.Hour)
	w.launched, w.guardPID = true, os.Getpid()
	poll := w.advance()
	if wait := poll - bootNow(); wait < 4*time.Hour || wait > 5*time.Hour {
		t.Errorf("the first poll is in %v, want half of the nine hours until SIGTERM", wait)
	}
	termAt := w.deadline - w.cmd.Grace
	for w.nextPoll(poll) < termAt {
		poll = w.nextPoll(poll)
	}
	if early := termAt - poll; early > 100*time.Millisecond {
		t.Errorf("the last poll is %v before SIGTERM", early)
	}
}
