//go:build integration

package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/internal/base/platform/proctable"
	"holdfast/internal/testkit/faultproxy"
)

// C55: all of the group is ended, also what the shell started; what left the
// group is reported. TestGracePeriodIsExact in package supervise checks the instants.
func TestCasebookC55_WholeGroupEnds(t *testing.T) {
	t.Parallel()
	const grace = 2 * time.Second
	s := dev(t)
	dir := t.TempDir()
	files := []string{filepath.Join(dir, "shell"), filepath.Join(dir, "worker"), filepath.Join(dir, "left"), filepath.Join(dir, "term")}
	script := `echo $$ >"$1"
		setsid sh -c 'echo $$ >"$1"; exec sleep 1055' x "$3" &
		sh -c 'trap "date +%s%N >\"$2\"" TERM; echo $$ >"$1"; while :; do sleep 0.02; done' x "$2" "$4" &
		wait; wait; wait`
	proxy := faultproxy.For(t, faultproxy.Config{Target: s.addr})
	p := start(t, []string{remote.EnvServer + "=" + proxy.Addr()}, "run", "c55", "--ttl", "15s", "--grace", grace.String(), "--", "sh", "-c", script, "x", files[0], files[1], files[2], files[3])
	shell, worker, left := pidFrom(t, files[0]), pidFrom(t, files[1]), pidFrom(t, files[2])
	killAtEnd(t, left)
	h := s.holds(t, "c55")
	// The wrapper learns of the loss from its next keepalive. The proxy holds that back, so
	// the grace period begins just after began, and no delay can make it seem shorter.
	proxy.Cut()
	run(t, 0, s.on(), "session", "end", h.Session)
	eventually(t, "a stalled keepalive", func() bool { return proxy.Faults().Stalled > 0 })
	began := time.Now()
	proxy.Restore()
	p.expect(exit.Lost).says("c55", "session", "SIGKILL in "+grace.String())
	ended := time.Now()
	if alive(shell) || alive(worker) {
		t.Error("processes of the group are alive after the wrapper ended")
	}
	if alive(left) {
		t.Error("the process that left the group survived")
	}
	// The worker ignores SIGTERM in effect, so it had the whole grace.
	if took := ended.Sub(began); took < grace {
		t.Errorf("from the news of the loss it took %v, want at least the grace of %v", took, grace)
	}
	// The stamp is later than the signal, by the time that the worker needs to run date.
	if took := ended.Sub(stamp(t, files[3])); took < grace/4 || took > grace+3*time.Second {
		t.Errorf("from SIGTERM to the end it took %v, want the grace of %v", took, grace)
	}
}

// C56: a node that is cut off ends its command before the next one starts.
func TestCasebookC56_EndsBeforeTheNextBegins(t *testing.T) {
	t.Parallel()
	s := dev(t)
	for _, c := range []struct {
		name       string
		ttl, grace time.Duration
		ends       bool // at SIGTERM
	}{
		{"ends at SIGTERM", 6 * time.Second, 2 * time.Second, true},
		{"ignores SIGTERM", 6 * time.Second, 2 * time.Second, false},
		{"short grace", 2 * time.Second, 100 * time.Millisecond, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			term, last, second := filepath.Join(dir, "term"), filepath.Join(dir, "last"), filepath.Join(dir, "second")
			proxy := faultproxy.For(t, faultproxy.Config{Target: s.addr})
			name := "c56/" + strings.ReplaceAll(c.name, " ", "-")
			onTerm := ""
			if c.ends {
				onTerm = "; exit 0"
			}
			first := start(t, []string{remote.EnvServer + "=" + proxy.Addr()}, "run", name, "--ttl", c.ttl.String(), "--grace", c.grace.String(), "--",
				"bash", "-c", `trap 'date +%s%N >"$1"`+onTerm+`' TERM; while :; do date +%s%N >"$2.new" && mv "$2.new" "$2"; read -t 0.01 _ <>/dev/null || :; done`, "x", term, last)
			s.holds(t, name)
			eventually(t, "the first command", func() bool { return readFile(last) != "" })
			next := start(t, s.on(), "run", name, "--ttl", "15s", "--", "sh", "-c", `date +%s%N >"$1"`, "x", second)
			eventually(t, "the second in the queue", func() bool { l, _ := s.lock(t, name); return l.Waiters == 1 })
			cut := time.Now()
			proxy.Cut()
			eventually(t, "a stalled keepalive", func() bool { return proxy.Faults().Stalled > 0 })
			first.expect(exit.Lost).says(name)
			next.expect(0)
			// What was renewed last before the cut is not known to the test,
			// only that it was at most one keepalive before.
			margin := c.ttl / 10
			keepalive := (c.ttl - margin - c.grace) / 3
			deadline := cut.Add(c.ttl - margin)
			const slow = time.Second
			if c.grace >= time.Second { // else there may be no time to act on it
				if at := stamp(t, term); at.Before(deadline.Add(-c.grace-keepalive-slow)) || at.After(deadline.Add(-c.grace+slow)) {
					t.Errorf("SIGTERM came %v after the cut, want up to %v before %v", at.Sub(cut), keepalive, c.ttl-margin-c.grace)
				}
			}
			if at := stamp(t, last); at.After(cut.Add(c.ttl)) {
				t.Errorf("the first command was alive %v after the cut, want less than %v", at.Sub(cut), c.ttl)
			}
			if a, b := stamp(t, last), stamp(t, second); !a.Before(b) {
				t.Errorf("the second command began %v before the first one's last breath", a.Sub(b))
			}
		})
	}
}

// C58: whatever kills holdfast run kills its command, and the lock is free
// within the TTL.
func TestCasebookC58_KilledWrapper(t *testing.T) {
	t.Parallel()
	s := dev(t)
	for _, victim := range []string{"wrapper", "guardian", "both"} {
		t.Run(victim, func(t *testing.T) {
			t.Parallel()
			name := "c58/" + victim
			p, pids := family(t, func(argv ...string) *program {
				return start(t, s.on(), append([]string{"run", name, "--ttl", "5s", "--grace", "200ms", "--"}, argv...)...)
			})
			s.holds(t, name)
			guard := guardOf(t, p.cmd.Process.Pid)
			if victim != "guardian" {
				kill(p.cmd.Process.Pid, unix.SIGKILL)
			}
			if victim != "wrapper" {
				kill(guard, unix.SIGKILL)
			}
			gone(t, pids...)
			// The service's own figure is exact, while the measured time must allow for stalls.
			if l, _ := s.lock(t, name); len(l.Holders) > 0 && l.Holders[0].TTLLeftMS > 5000 {
				t.Errorf("the lease has %d ms left, want at most the TTL of 5s", l.Holders[0].TTLLeftMS)
			}
			began := time.Now()
			s.free(t, name)
			if took := time.Since(began); took > 20*time.Second {
				t.Errorf("the lock was free only after %v, so the lease was still renewed", took)
			}
			if victim == "guardian" {
				p.expect(137).says("guardian")
			}
		})
	}
}

// C34: a maximum hold ends a command that is stuck; without one, the time that
// a lock is held is shown.
func TestCasebookC34_MaximumHold(t *testing.T) {
	t.Parallel()
	s := dev(t)
	p := start(t, s.on(), "run", "c34", "--ttl", "5s", "--grace", "300ms", "--max-hold", "6s", "--", "sh", "-c", "trap '' TERM; while :; do sleep 0.05; done")
	h := s.holds(t, "c34")
	eventually(t, "the time held", func() bool {
		l, ok := s.lock(t, "c34")
		return ok && len(l.Holders) == 1 && l.Holders[0].HeldMS > h.HeldMS
	})
	p.expect(exit.Lost).says("c34", "maximum hold")
	if _, ok := s.lock(t, "c34"); ok {
		t.Error("the lock is not free")
	}
}

func TestCasebookC57_Unreachable(t *testing.T) {
	t.Parallel()
	nobody := []string{remote.EnvServer + "=127.0.0.1:1"}
	for _, args := range [][]string{
		{"run", "a", "--wait", "300ms", "--", "true"}, {"run", "a", "--no-wait", "--", "true"},
		{"lock", "get", "a"}, {"lock", "list"}, {"lock", "revoke", "a", "--token", "1"}, {"lock", "watch"},
		{"session", "list"}, {"session", "end", "1"},
	} {
		p := start(t, nobody, args...)
		t.Cleanup(func() { p.expect(exit.Unreachable).says("127.0.0.1:1", "holdfast serve") })
	}
}

// C60: two hosts whose clocks differ start the same job each period: plain run
// runs it twice, --once-per once.
//
// A period counts from the end of the previous one's first run, which is later than its
// grant however slowly the process started. TestCasebookC60_OverlappingHosts checks the
// exact length of the closing.
func TestCasebookC60_OncePerPeriod(t *testing.T) {
	const period, periods = 4 * time.Second, 2
	s := dev(t)
	dir := t.TempDir()
	job := func(lock string, host, i int, flags ...string) *program {
		line := fmt.Sprintf(`echo "host %d period %d" >>"$1"`, host, i)
		return start(t, s.on(), slices.Concat([]string{"run", lock}, flags, []string{"--", "sh", "-c", line, "x", filepath.Join(dir, lock)})...)
	}
	// The refusal has a long period, so that no stall makes the second host too late for it.
	job("hourly", 0, 0, "--once-per", "1h").expect(0)
	job("hourly", 1, 0, "--once-per", "1h").expect(exit.Conflict).says("is closed", "it opens in")
	if got, want := readFile(filepath.Join(dir, "hourly")), "host 0 period 0\n"; got != want {
		t.Errorf("within one period, the runs are %q, want %q", got, want)
	}
	var next time.Time
	for i := range periods {
		<-time.After(time.Until(next))
		job("once", 0, i, "--once-per", period.String()).expect(0)
		next = time.Now().Add(period)
		job("plain", 0, i).expect(0)
		job("plain", 1, i).expect(0)
	}
	if got := strings.Count(readFile(filepath.Join(dir, "plain")), "\n"); got != 2*periods {
		t.Errorf("plain run: %d runs in %d periods, want one for each host", got, periods)
	}
	if got, want := readFile(filepath.Join(dir, "once")), "host 0 period 0\nhost 0 period 1\n"; got != want {
		t.Errorf("--once-per: the runs are %q, want %q", got, want)
	}
}

// C60: of hosts that start together, one runs the job, and the others are refused while
// it is still running. The lock is closed for nine tenths of the period from the grant.
// The period is so long that no delay of the test matters.
func TestCasebookC60_OverlappingHosts(t *testing.T) {
	t.Parallel()
	const period, hosts = 1000 * time.Hour, 4
	s := dev(t)
	dir := t.TempDir()
	end, log := filepath.Join(dir, "end"), filepath.Join(dir, "log")
	began := time.Now()
	var jobs []*program
	for host := range hosts {
		script := fmt.Sprintf(`echo %d >>"$2"; %s`, host, untilFile)
		jobs = append(jobs, start(t, s.on(), "run", "once", "--once-per", period.String(), "--", "bash", "-c", script, "x", end, log))
	}
	eventually(t, "one run", func() bool { return strings.HasSuffix(readFile(log), "\n") })
	winner := int(readFile(log)[0] - '0')
	for host, job := range jobs {
		if host != winner {
			job.expect(exit.Conflict).says("is closed", "it opens in")
		}
	}
	checkClosed := func(when string, most time.Duration) time.Duration {
		l, _ := s.lock(t, "once")
		left, least := time.Duration(l.OpensInMS)*time.Millisecond, period/10*9-time.Since(began)-time.Second
		if l.ClosedCause != "once-per" || left < least || left > most {
			t.Errorf("%s: closed by %q for %v, want once-per for %v to %v", when, l.ClosedCause, left, least, most)
		}
		return left
	}
	left := checkClosed("during the run", period/10*9)
	create(t, end)
	jobs[winner].expect(0)
	checkClosed("after the run", left)
	if got, want := readFile(log), fmt.Sprintln(winner); got != want {
		t.Errorf("the hosts that ran are %q, want %q", got, want)
	}
}

// The schedule is kept by the guardian, and by the wrapper if the guardian is
// stopped. TestEitherKillsAtTheDeadline in package supervise checks the instant.
func TestScheduleIsKeptByEither(t *testing.T) {
	t.Parallel()
	for name, stopped := range map[string]string{"both": "", "guardian stopped": "guardian", "wrapper stopped": "wrapper"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			expire := filepath.Join(t.TempDir(), "expire")
			p, pids := family(t, func(argv ...string) *program {
				// None of the family heeds SIGTERM.
				return start(t, nil, append([]string{fakeRunCommand, "4s", "500ms", expire, "sh", "-c", `trap '' TERM; exec "$@"`, "x"}, argv...)...)
			})
			guard := guardOf(t, p.cmd.Process.Pid)
			switch stopped {
			case "guardian":
				unix.Kill(guard, unix.SIGSTOP)
				killAtEnd(t, guard)
			case "wrapper":
				unix.Kill(p.cmd.Process.Pid, unix.SIGSTOP)
			}
			create(t, expire)
			gone(t, pids...)
			if stopped == "wrapper" {
				unix.Kill(p.cmd.Process.Pid, unix.SIGCONT)
			}
			p.expect(exit.Lost).says("lost:")
		})
	}
}

// A command that ignores SIGTERM is killed at the deadline, and one that is
// stopped gets to act on SIGTERM.
func TestTermThenKill(t *testing.T) {
	t.Parallel()
	t.Run("ignored", func(t *testing.T) {
		t.Parallel()
		began, expire := time.Now(), filepath.Join(t.TempDir(), "expire")
		start(t, nil, fakeRunCommand, "3s", "500ms", expire, "sh", "-c", `trap '' TERM; : >"$1"; while :; do sleep 0.05; done`, "x", expire).
			expect(exit.Lost).says("SIGTERM")
		if took := time.Since(began); took < 2900*time.Millisecond {
			t.Errorf("killed after %v, want not before the deadline of 3s", took)
		}
	})
	t.Run("stopped", func(t *testing.T) {
		t.Parallel()
		mark := filepath.Join(t.TempDir(), "mark")
		expire := filepath.Join(t.TempDir(), "expire") // created once the trap is set
		start(t, nil, fakeRunCommand, "8s", "5s", expire, "sh", "-c", `trap 'echo bye >"$1"; exit 3' TERM; : >"$2"; kill -STOP $$; while :; do sleep 0.05; done`, "x", mark, expire).
			expect(exit.Lost)
		if readFile(mark) != "bye\n" {
			t.Error("the stopped command could not act on SIGTERM")
		}
	})
}

// stamp reads nanoseconds since 1970 from a file.
func stamp(t *testing.T, path string) time.Time {
	t.Helper()
	var ns int64
	text := strings.TrimSpace(readFile(path))
	if err := json.Unmarshal([]byte(text), &ns); err != nil {
		t.Fatalf("%s: %q is no time stamp: %v", path, text, err)
	}
	return time.Unix(0, ns)
}

func TestDescendantsEndWhileOneSupervisorIsStopped(t *testing.T) {
	t.Parallel()
	for _, stopped := range []string{"wrapper", "guardian"} {
		t.Run(stopped, func(t *testing.T) {
			t.Parallel()
			expire := filepath.Join(t.TempDir(), "expire")
			j := startDetached(t, nil, "fork", fakeRunCommand, "4s", "500ms", expire)
			pid := j.cmd.Process.Pid
			waitForDroppedStdin(t, pid)
			if stopped == "guardian" {
				pid = guardOf(t, pid)
			}
			kill(pid, unix.SIGSTOP)
			create(t, expire)
			eventually(t, "all descendants to exit", j.allExited)
			kill(j.cmd.Process.Pid, unix.SIGCONT)
			j.expect(exit.Lost)
		})
	}
}

// As PID 1, elect inherits the orphans of everything that enters its namespace.
func TestElectAsInitReapsOrphans(t *testing.T) {
	t.Parallel()
	s := dev(t)
	for waiters := range 2 { // the primary, then a standby
		p := newProgram(t, s.on(), "elect", "e", "--", "sleep", "1000")
		p.cmd.Path = "/usr/bin/env"
		p.cmd.Args = append([]string{"env", "unshare", "--map-root-user", "--pid", "--kill-child", "--mount-proc"}, p.cmd.Args...)
		p.start()
		eventually(t, "the candidate", func() bool { l, ok := s.lock(t, "e"); return ok && l.Waiters == waiters })
		pid := proctable.Children(p.cmd.Process.Pid)[0]
		enter := exec.Command("nsenter", "--target", fmt.Sprint(pid), "--user", "--preserve-credentials", "--pid", "sh", "-c", "sleep 0.1 & sleep 0.1 & sleep 0.1 &")
		if out, err := enter.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		eventually(t, "no child but a guardian", func() bool { return len(proctable.Children(pid)) == 1-waiters })
	}
}

// An ordinary user with CAP_SETUID stands in for one whose command uses sudo.
func TestLossReportsProcessesThatCannotBeKilled(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Fatal("this test must run as root, to start a process as another user")
	}
	s := dev(t)
	p := newProgram(t, s.on(), "run", "l", "--ttl", "6s", "--grace", "100ms", "--", "sh", "-c", "setsid setpriv --reuid 65534 sleep 90 & wait")
	const caps = "+setuid,+dac_override" // the test binary is in a private directory
	p.cmd.Path, p.cmd.Args = "/usr/bin/env", append([]string{"env", "setpriv", "--reuid", "65533", "--inh-caps", caps, "--ambient-caps", caps}, p.cmd.Args...)
	p.start()
	eventually(t, "the daemon", func() bool { return len(groupOf(t, p.cmd.Process.Pid, "sleep")) == 1 })
	killAtEnd(t, groupOf(t, p.cmd.Process.Pid, "sleep")[0].PID)
	run(t, 0, s.on(), "lock", "revoke", "l", "--token", s.holds(t, "l").Grant)
	p.expect(exit.Lost).says("no permission", "without the lock", "sleep 90", "some of its processes could not be killed")
}
