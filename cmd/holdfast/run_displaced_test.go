//go:build integration

package main

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/internal/base/sleep"
	"holdfast/internal/testkit/testutil"
)

// dueNow returns the flags of an hourly and a daily schedule, both of which have just been due.
func dueNow() (hourly, daily []string) {
	at := time.Now().UTC()
	flags := func(hour string) []string {
		return []string{"--time-zone", "UTC", "--schedule", fmt.Sprintf("%d %s * * *", at.Minute(), hour)}
	}
	return flags("*"), flags(fmt.Sprint(at.Hour()))
}

// The second command was skipped in silence, and the job counted as healthy.
func init() {
	keyCases["two commands for one occurrence"] = func(t *testing.T, k runKeeper) {
		hourly, daily := dueNow()
		both := with(hourly, daily[2:]...)
		k.start(with(both, "--", "echo", "recent")...).expect(0).prints("recent")
		k.start(with(both, "--", "echo", "recent")...).expect(0).quiet()
		k.jobCommand(0, "check").quiet()
		k.start(with(both, "--", "echo", "s3cret")...).expect(exit.Conflict).says("another command", "--wait")
		report := k.jobCommand(exit.Failure, "check", "-o", "json").prints("(skipped)")
		if strings.Contains(report.stdout.String(), "s3cret") {
			t.Errorf("an argument is stored: %s", report.stdout)
		}
		k.start(with(daily, "--conflict-exit-code", "9", "--", "true")...).expect(9).says("another command")
	}
	keyCases["the running command's success does not hide the other"] = func(t *testing.T, k runKeeper) {
		hourly, daily := dueNow()
		end := k.hold(0, hourly...)
		skipping := with(daily, "--no-wait", "--conflict-exit-code", "0")
		k.start(with(skipping, "--", "false")...).expect(0).says("another command")
		end().expect(0)
		k.jobCommand(exit.Failure, "check").prints("(skipped)")
		k.start("--time-zone", "UTC", "--schedule", "7 0 1 1 *", "--", "true").expect(0) // another occurrence
		k.jobCommand(0, "check")
	}
	keyCases["another command is no retry"] = func(t *testing.T, k runKeeper) {
		hourly, daily := dueNow()
		end := k.hold(3, hourly...)
		other := k.start(with(daily, "--retry-failed", "--", "echo", "ran")...).says("schedule differs")
		// A busy server overstates a failure's age, and a start after the failure counts as its repair.
		sleep.For(t.Context(), 5*time.Second)
		end().expect(3)
		other.expect(0).prints("ran").says("in place of another command")
		k.jobCommand(exit.Failure, "check").prints("(skipped)")
	}
	keyCases["a corrected command is a retry"] = func(t *testing.T, k runKeeper) {
		_, daily := dueNow()
		k.start(with(daily, "--", "false")...).expect(1)
		k.start(with(daily, "--retry-failed", "--", "true")...).expect(0).quiet()
		k.jobCommand(0, "check")
	}
}

// These cases follow the advice for commands that share a lock.
func init() {
	// The advice for two commands left them without HOLDFAST_OCCURRENCE.
	keyCases["a shared lock passes on the occurrence"] = func(t *testing.T, k runKeeper) {
		daily, occurrence := farSchedule()
		inner := []string{"--", binary(t), "run", k.lock + "/shared", "--wait", "1h"}
		tell := []string{"--", "sh", "-c", `echo "<$HOLDFAST_OCCURRENCE>"`}
		k.start(with(with(daily, inner...), tell...)...).expect(0).prints("<" + occurrence + ">")
		k.env = with(k.env, "HOLDFAST_OCCURRENCE="+occurrence)
		k.start(with([]string{"--once-for", "k"}, tell...)...).expect(0).prints("<>")
	}
	// The inner lock had a TTL of 15 s, so a restart of the database ended a nightly job.
	keyCases["a shared lock gets the job's TTL"] = func(t *testing.T, k runKeeper) {
		daily, _ := farSchedule()
		for name, c := range map[string]struct {
			outer  []string
			isLong bool
		}{"automatic": {nil, true}, "given": {[]string{"--ttl", "10m"}, false}} {
			job := runKeeper{t: t, env: k.env, lock: k.lock + "/" + name}
			line := slices.Concat([]string{"run", job.lock}, daily, c.outer, []string{
				"--", binary(t), "run", job.lock + "/middle", "--ttl", "1m",
				"--", binary(t), "run", k.lock, "--wait", "1h",
				"--", binary(t), "lock", "get", k.lock, "-o", "json",
			})
			shown := run(t, 0, k.env, line...).stdout.String()
			left := regexp.MustCompile(`"ttl_left_ms": ?(\d+)`).FindStringSubmatch(shown)
			if left == nil || (testutil.Must(strconv.Atoi(left[1]))(t) > 15_000) != c.isLong {
				t.Errorf("%s: the inner lock is %s", name, shown)
			}
		}
	}
	keyCases["jobs of their own share a lock"] = func(t *testing.T, k runKeeper) {
		hourly, daily := dueNow()
		started := map[string]*program{}
		for name, schedule := range map[string][]string{"recent": hourly, "all": daily} {
			job := runKeeper{t: t, env: k.env, lock: k.lock + "/" + name}
			line := with(schedule, "--", binary(t), "run", k.lock, "--wait", "1h", "--", "echo", name)
			started[name] = job.start(line...)
		}
		for name, p := range started {
			if p.expect(0).prints(name); p.stderr.String() != "" {
				t.Errorf("%s printed %q", name, p.stderr)
			}
		}
	}
}
