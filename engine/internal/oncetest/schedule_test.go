//go:build integration

package oncetest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/engine/pglock"
	"holdfast/fence"
	"holdfast/internal/driver"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
	"holdfast/schedule"
)

// The schedules are yearly, so that no test meets a second occurrence.
const yearly, edited, zone = "7 0 1 1 *", "8 0 1 1 *", "Asia/Tokyo"

// A scheduledJob is one lock, with a program and the command to run it.
type scheduledJob struct {
	*testing.T
	name   string
	env    []string
	locker *holdfast.FencedLocker
}

func (j scheduledJob) command(env []string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(j.Context(), testbin.Holdfast(j.T), args...)
	cmd.Env = append(append(proc.Environ(), j.env...), env...)
	return cmd
}

func (j scheduledJob) cli(args ...string) string {
	j.Helper()
	out, err := j.command(nil, args...).CombinedOutput()
	if err != nil {
		j.Fatalf("%v: %v\n%s", args, err, out)
	}
	return string(out)
}

func (j scheduledJob) line(wait string, env ...string) *exec.Cmd {
	return j.command(env, "run", j.name, wait, "--schedule", yearly, "--time-zone", zone, "--", "echo", "working")
}

func (j scheduledJob) lineWorks(env ...string) bool {
	return strings.Contains(string(testutil.Must(j.line("--no-wait", env...).Output())(j.T)), "working")
}

func (j scheduledJob) run(cron string, fn work, opts ...holdfast.AcquireOption) holdfast.RunResult {
	j.Helper()
	s := testutil.Must(schedule.Parse(cron, zone))(j.T)
	result, err := j.locker.RunOnceForSchedule(j.Context(), j.name, s, fn, opts...)
	if err != nil && !result.Ran {
		j.Fatal(err)
	}
	return result
}

func (j scheduledJob) wantJob(texts ...string) {
	j.Helper()
	got := j.cli("job", "list", j.name, "-o", "json")
	for _, text := range texts {
		if !strings.Contains(got, text) {
			j.Errorf("want %s in %s", text, got)
		}
	}
}

// otherRules makes the command a host whose tzdata puts Tokyo an hour behind.
func otherRules(t *testing.T) string {
	return "ZONEINFO=" + testutil.Must(filepath.Abs("../../../clients/conformance/testdata/other-rules"))(t)
}

// dueNow returns two schedules that have both just been due.
func dueNow(t *testing.T) (hourly, daily string) {
	at := time.Now().In(testutil.Must(time.LoadLocation(zone))(t))
	return fmt.Sprintf("%d * * * *", at.Minute()), fmt.Sprintf("%d %d * * *", at.Minute(), at.Hour())
}

// An unwantedGate belongs to a call that must skip. Arming it would fence the host that did the work.
type unwantedGate struct{ *testing.T }

func (g unwantedGate) Arm(context.Context, fence.Token) error {
	g.Error("the gate was armed")
	return nil
}

var scheduledCases = map[string]func(j scheduledJob){
	"before-the-command": func(j scheduledJob) {
		if !j.run(yearly, succeed).Ran || j.lineWorks() {
			j.Error("only the program should run")
		}
		j.wantJob(yearly, zone, `"declared":true`, `"overdue":false`)
	},
	"after-the-command": func(j scheduledJob) {
		if !j.lineWorks() || j.run(yearly, succeed).Ran {
			j.Error("only the command should run")
		}
	},
	// The second schedule's work was skipped in silence.
	"two-schedules": func(j scheduledJob) {
		hourly, daily := dueNow(j.T)
		j.run(hourly, succeed)
		j.run(hourly, fail) // a duplicate
		j.wantJob(`"failed_key_count":0`)
		s := testutil.Must(schedule.Parse(daily, zone))(j.T)
		if _, err := j.locker.RunOnceForSchedule(j.Context(), j.name, s, succeed); !errors.Is(err, holdfast.ErrClosed) {
			j.Errorf("got %v", err)
		}
		j.wantJob(`"failed_key_count":1`, "(skipped)")
	},
	"two-schedules-at-once": func(j scheduledJob) {
		hourly, daily := dueNow(j.T)
		j.run(hourly, func(context.Context, *holdfast.Grant) error {
			if got := j.run(daily, succeed, holdfast.SkipRunning()); got.Skipped != holdfast.SkippedRunning {
				j.Errorf("got %v", got)
			}
			return nil
		})
		j.wantJob(`"failed_key_count":1`, "(skipped)")
	},
	// Only the command recorded this, so no alert told of a program's lost occurrence.
	"behind-other-work": func(j scheduledJob) {
		other := testutil.Must(j.locker.Acquire(j.Context(), j.name))(j.T)
		s := testutil.Must(schedule.Parse(yearly, zone))(j.T)
		_, err := j.locker.RunOnceForSchedule(j.Context(), j.name, s, succeed, holdfast.WaitAtMost(time.Second))
		if !errors.Is(err, holdfast.ErrBusy) {
			j.Errorf("got %v", err)
		}
		j.wantJob(`"failed_key_count":1`)
		testutil.Check(j.T, other.Release(j.Context()))
		if !j.run(yearly, succeed).Ran {
			j.Error("the key should have stayed free")
		}
		j.wantJob(`"failed_key_count":0`)
	},
	"edited": func(j scheduledJob) {
		j.run(yearly, succeed)
		j.run("*/10 * * * *", fail)
		j.wantJob(`*/10 * * * *`, `"overdue":false`)
	},
	"an-operators": func(j scheduledJob) {
		j.run(yearly, succeed)
		j.cli("job", "set", j.name, "--schedule", "9 0 1 1 *", "--time-zone", zone, "--grace", "auto")
		j.run(edited, succeed)
		j.wantJob("9 0 1 1 *")
	},
	"retired": func(j scheduledJob) {
		j.run(yearly, succeed)
		j.cli("job", "retire", j.name)
		j.run(edited, succeed)
		j.wantJob(`"declared":false`, `"retired":true`)
	},
	"other-rules": func(j scheduledJob) {
		if !j.lineWorks(otherRules(j.T)) || j.run(yearly, succeed).Ran {
			j.Error("only the command should run")
		}
	},
	"queued-behind-other-rules": func(j scheduledJob) {
		blocker := testutil.Must(j.locker.Acquire(j.Context(), j.name))(j.T)
		line := j.line("--wait=5m", otherRules(j.T))
		testutil.Check(j.T, line.Start())
		testwait.Until(j.T, "the command is queued", func() bool { return strings.Contains(j.cli("lock", "get", j.name, "-o", "json"), `"waiters":1`) })
		queued := make(chan struct{}, 1)
		go func() {
			<-queued
			_ = blocker.Release(context.Background())
		}()
		if j.run(yearly, succeed, holdfast.Queued(queued), holdfast.Arm(unwantedGate{j.T})).Skipped != holdfast.SkippedSucceeded {
			j.Error("only the command should run")
		}
		testutil.Check(j.T, line.Wait())
	},
}

func TestScheduledCalls(t *testing.T) {
	for _, engine := range []string{"server", "pglock"} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			address := engines[engine](t).address
			j := scheduledJob{}
			if engine == "server" {
				j.env = []string{"HOLDFAST_SERVER=" + address}
				j.locker = closeLater(t, testutil.Must(cluster.Dial(t.Context(), address, &cluster.Options{OpenTimeout: time.Minute}))(t)).Locker()
			} else {
				j.env = []string{"HOLDFAST_ENGINE=" + address}
				j.locker = closeLater(t, testutil.Must(pglock.Connect(t.Context(), address, &pglock.Options{Options: holdfast.Options{OpenTimeout: time.Minute}}))(t))
			}
			for name, test := range scheduledCases {
				t.Run(name, func(t *testing.T) {
					j.T = t
					j.name = name
					test(j)
				})
			}
		})
	}
}

// The identity has only the lock right, and a quota below the TTL of the schedule.
func TestScheduledCallWithinAQuota(t *testing.T) {
	t.Parallel()
	address, dir := startServer(t).address, t.TempDir()
	j := scheduledJob{T: t, name: "job", env: []string{"HOLDFAST_SERVER=" + address}}
	j.cli("auth", "apply", testutil.Must(filepath.Abs("../../../clients/conformance/testdata/ttl-quota.yaml"))(t))
	testutil.Check(t, os.WriteFile(dir+"/token", []byte("ops-0123456789abcdef"), 0o600))
	j.env = append(j.env, "HOLDFAST_AUTH_TOKEN_FILE="+dir+"/token")
	j.locker = closeLater(t, testutil.Must(cluster.Dial(t.Context(), address, &cluster.Options{AuthToken: "cron-0123456789abcdef", OpenTimeout: time.Minute}))(t)).Locker()
	j.run(yearly, succeed)
	j.run(edited, succeed)
	j.wantJob(edited)

	// An outage at the tick left the quota unknown, and every replica's session was refused.
	for outage, want := range map[int]time.Duration{1: time.Minute, 2: 15 * time.Second} {
		s := &unreadQuota{Schedule: testutil.Must(schedule.Parse(yearly, zone))(t), failures: outage}
		result := testutil.Must(j.locker.RunOnceForSchedule(t.Context(), want.String(), s, succeed))(t)
		if got := s.start.Plan().TTL; !result.Ran || cmp.Or(got, 15*time.Second) != want {
			t.Errorf("after %d failed reads: got %v with a TTL of %v, want %v", outage, result, got, want)
		}
	}
}

// unreadQuota is a schedule whose first reads of the quota fail.
type unreadQuota struct {
	driver.Schedule
	driver.Jobs
	failures int
	start    driver.Start
}

func (u *unreadQuota) Begin(ctx context.Context, c driver.ScheduledCall) driver.Start {
	u.Jobs = c.Jobs
	c.Jobs = u
	u.start = u.Schedule.Begin(ctx, c)
	return u.start
}

func (u *unreadQuota) MaxTTL(ctx context.Context) time.Duration {
	if u.failures > 0 {
		u.failures--
		return 0
	}
	return u.Jobs.MaxTTL(ctx)
}

// A server judges that itself.
func TestEditDoesNotHideThatAJobIsOverdueOnPostgres(t *testing.T) {
	t.Parallel()
	s := startPostgres(t)
	db, locker := testutil.OpenDB(t, "pgx", s.address), s.connect()
	for cron, want := range map[string]bool{"@daily": false, yearly: true} {
		j := scheduledJob{T: t, name: cron, locker: locker}
		j.run(cron, succeed)
		testutil.Must(db.Exec(`UPDATE holdfast.holdfast_schedule SET last_success = now() - interval '3 days', restarted = NULL WHERE lock = $1`, cron))(t)
		j.run(edited, succeed)
		var restarted bool
		testutil.Check(t, db.QueryRow(`SELECT restarted IS NOT NULL FROM holdfast.holdfast_schedule WHERE lock = $1 AND cron = $2`, cron, edited).Scan(&restarted))
		if restarted != want {
			t.Errorf("after %s: restarted is %t", cron, restarted)
		}
	}
}
