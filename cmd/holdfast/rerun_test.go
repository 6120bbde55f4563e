package main

import (
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/cmd/internal/cli/exit"
)

// C60: --retry-failed allows another run after a failure, which says so; a
// success closes the lock, also for those who wait.
func TestCasebookC60_RetryFailed(t *testing.T) {
	t.Parallel()
	s := dev(t)
	flags := []string{"run", "c60", "--ttl", "3s", "--once-per", "1h", "--retry-failed", "--"}
	job := func(script string) []string { return append(flags, "sh", "-c", script) }

	first := run(t, 5, s.on(), job("exit 5")...)
	first.says("stays open for another run")
	if strings.Contains(first.stderr.String(), "rerun") {
		t.Errorf("the first run says that it is a rerun: %q", first.stderr)
	}
	// The second one dies in mid-job, with its wrapper.
	second := start(t, s.on(), job("sleep 1000")...)
	h := s.holds(t, "c60")
	eventually(t, "the second run's word", func() bool { return strings.Contains(second.stderr.String(), "this is a rerun") })
	kill(second.cmd.Process.Pid, unix.SIGKILL)
	third := run(t, 0, s.on(), job("true")...)
	third.says("this is a rerun: grant "+h.Grant, "expired")
	closed := run(t, exit.Conflict, s.on(), job("true")...)
	closed.says("c60", "is closed", "it opens in", "at ", "holdfast lock reopen c60")
	l, _ := s.lock(t, "c60")
	if !l.Closed || l.ClosedCause != "once-per" || l.OpensInMS < 50*60*1000 || l.OpensInMS > 54*60*1000 {
		t.Errorf("got %+v, want closed by once-per for 54 minutes", l)
	}
}

// A lock that --once-per closes refuses those who wait, whatever --wait says.
func TestCasebookC60_WaitersAreToldAtOnce(t *testing.T) {
	t.Parallel()
	s := dev(t)
	end := filepath.Join(t.TempDir(), "end")
	flags := []string{"run", "c60", "--once-per", "1h"}
	first := start(t, s.on(), append(append(flags, "--retry-failed"), "--", "bash", "-c", untilFile, "x", end)...)
	s.holds(t, "c60")
	waiter := start(t, s.on(), append(append(flags, "--retry-failed"), "--wait", "1h", "--", "true")...)
	eventually(t, "the waiter", func() bool { l, _ := s.lock(t, "c60"); return l.Waiters == 1 })
	create(t, end)
	first.expect(0)
	waiter.expect(exit.Conflict).says("is closed")
	run(t, 4, s.on(), append(flags, "--conflict-exit-code", "4", "--", "true")...).says("is closed")
}

// The message once quoted the refused run's period as if that had closed the lock.
func TestClosedLockBlamesTheEarlierPeriod(t *testing.T) {
	t.Parallel()
	s := dev(t)
	run(t, 0, s.on(), "run", "billing", "--once-per", "9600h", "--", "true")
	p := run(t, exit.Conflict, s.on(), "run", "billing", "--once-per", "1s", "--", "true")
	p.says("an earlier run used --once-per", "opens in about 360 days", "holdfast lock reopen billing")
	if strings.Contains(p.stderr.String(), "--once-per 1s") {
		t.Errorf("the message names this run's period: %s", p.stderr)
	}
}
