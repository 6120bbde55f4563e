//go:build integration

package main

import (
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"holdfast/internal/base/platform/proctable"
	"holdfast/internal/base/sleep"
	"holdfast/internal/harness/port"
	"holdfast/internal/testkit/testwait"
)

// A minutelyFleet is three replicas of a minutely job on one host.
type minutelyFleet struct {
	t        *testing.T
	env      []string
	log      string // the command appends its occurrence, and then lasts while log.hold exists
	first    time.Time
	replicas []*program
}

func (f *minutelyFleet) command() []string {
	const script = `echo "$HOLDFAST_OCCURRENCE" >>"$0"; while [ -e "$0.hold" ]; do sleep 0.2; done`
	return []string{"--time-zone", "UTC", "--", "bash", "-c", script, f.log}
}

func (f *minutelyFleet) startReplica() *program {
	return start(f.t, f.env, with([]string{"cron", "job", "* * * * *"}, f.command()...)...).says(cronIsUp)
}

func (f *minutelyFleet) minute(n int) time.Time { return f.first.Add(time.Duration(n-1) * time.Minute) }

// reports waits until each of the replicas has logged an occurrence.
func (f *minutelyFleet) reports(n int, outcome string, replicas ...*program) {
	f.t.Helper()
	text := "the occurrence of " + f.minute(n).Format("2006-01-02 15:04 UTC ") + outcome
	sleep.For(f.t.Context(), time.Until(f.minute(n)))
	for _, p := range replicas {
		defer func() {
			if f.t.Failed() {
				f.t.Logf("a replica's log:\n%s", p.stderr)
			}
		}()
		testwait.Within(f.t, 2*time.Minute, text, func() bool { return strings.Contains(p.stderr.String(), text) })
	}
}

// killHolder kills the replica that runs the command, as the end of its container would.
func (f *minutelyFleet) killHolder(n int) (index int) {
	sleep.For(f.t.Context(), time.Until(f.minute(n)))
	eventually(f.t, "a running command", func() bool {
		index = slices.IndexFunc(f.replicas, func(p *program) bool { return len(groupOf(f.t, p.PID(), "sleep")) > 0 })
		return index >= 0
	})
	p := f.replicas[index]
	for _, pid := range append([]int{p.PID()}, proctable.Children(p.PID())...) {
		kill(pid, syscall.SIGKILL)
	}
	p.wait()
	return index
}

func (f *minutelyFleet) runFiveOccurrences(stopService, startService func()) {
	t := f.t
	f.log = filepath.Join(t.TempDir(), "log")
	if now := time.Now(); now.Second() >= 40 { // all replicas must be up for the same first occurrence
		sleep.For(t.Context(), time.Until(now.Truncate(time.Minute).Add(61*time.Second)))
	}
	f.first = time.Now().UTC().Truncate(time.Minute).Add(time.Minute)
	f.replicas = []*program{f.startReplica(), f.startReplica(), f.startReplica()}

	// Neither the replicas nor a crontab line take each other for another command.
	f.reports(1, "succeeded", f.replicas...)
	run(t, 0, f.env, with([]string{"run", "job", "--schedule", "* * * * *"}, f.command()...)...).quiet()
	run(t, 0, f.env, "job", "check").quiet()

	create(t, f.log+".hold")
	killed := f.killHolder(2)
	noError(t, syscall.Unlink(f.log+".hold"))
	f.replicas = slices.Delete(f.replicas, killed, killed+1)
	f.reports(2, "was not run here, and is not known to have succeeded", f.replicas...)
	paused, awake := f.replicas[0].says("lost its lock"), []*program{f.replicas[1], f.startReplica()}

	paused.signal(syscall.SIGSTOP)
	f.reports(3, "succeeded", awake...)

	stopService()
	sleep.For(t.Context(), time.Until(f.minute(4).Add(12*time.Second)))
	startService()
	f.reports(4, "succeeded", awake...)
	paused.signal(syscall.SIGCONT)
	f.reports(3, "was passed over", paused)
	f.reports(4, "succeeded elsewhere", paused)

	all := append(awake, paused)
	f.reports(5, "succeeded", all...)
	for _, p := range all {
		if log := p.stops().stderr.String(); strings.Contains(log, "was skipped") {
			t.Errorf("a replica was taken for another command:\n%s", log)
		}
	}
	want := ""
	for n := range 5 {
		want += f.minute(n+1).Format(time.RFC3339) + "\n"
	}
	if got := readFile(f.log); got != want {
		t.Errorf("ran the occurrences\n%swant\n%s", got, want)
	}
}

// One replica is killed in the second occurrence, and one is paused over the third and fourth. The lock
// service is down when the fourth is due.
func TestCronReplicasOverFiveRealMinutes(t *testing.T) {
	t.Parallel()
	t.Run("postgres", func(t *testing.T) {
		t.Parallel()
		postgres, _ := startDatabase(t)
		f := minutelyFleet{t: t, env: []string{"HOLDFAST_ENGINE=" + postgres.TCP("postgres")}}
		f.runFiveOccurrences(func() { noError(t, postgres.Shutdown()) }, func() { noError(t, postgres.Run()) })
	})
	t.Run("server", func(t *testing.T) {
		t.Parallel()
		args := []string{"serve", "--data", t.TempDir(), "--listen", port.For(t)}
		s := startService(t, args...)
		f := minutelyFleet{t: t, env: s.on()}
		f.runFiveOccurrences(func() { s.stops() }, func() { startService(t, args...) })
	})
}
