//go:build integration

package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/cmd/internal/cli/exit"
)

// deploy starts a replica with a schedule, and stops it again.
func (j cronJob) deploy(schedule string) *program {
	j.schedule = schedule
	return j.replica("--", "true").says(cronIsUp).stops()
}

// runAs is a run of the latest occurrence of a schedule.
func (j cronJob) runAs(schedule string) *program {
	j.schedule = schedule
	return j.crontabLine("--", "true").expect(0)
}

// earlier returns the job's daily schedule, moved back by some hours.
func (j cronJob) earlier(hours int) string {
	at := j.latest.Add(-time.Duration(hours) * time.Hour)
	return fmt.Sprintf("%d %d * * *", at.Minute(), at.Hour())
}

func (j cronJob) isDeclaredAs(schedule string) {
	j.t.Helper()
	j.jobCommand(0, "list").prints(" " + schedule + " in UTC")
	j.jobCommand(0, "check").quiet()
}

// A job was declared only by its runs. So a new one whose replica had died was in no list, and an
// edited one was overdue under its old schedule.
func init() {
	cronCases["a rolling edit"] = func(t *testing.T, j cronJob) {
		old, edited := j.earlier(2), j.earlier(1)
		j.deploy(old)
		j.deploy(edited).says("is now declared as " + edited)
		j.isDeclaredAs(edited)
		j.runAs(old).says("it is now declared as " + old) // on a replica that is still up
		j.runAs(edited).says("it is now declared as " + edited)
		j.isDeclaredAs(edited)
	}
	cronCases["an abandoned rollout"] = func(t *testing.T, j cronJob) {
		j.missLatest()
		j.deploy(j.schedule + "; " + j.earlier(1))
		j.isDeclaredAs(j.schedule + "; " + j.earlier(1))
		j.runAs(j.schedule)
		j.isDeclaredAs(j.schedule)
	}
	cronCases["a rollback"] = func(t *testing.T, j cronJob) {
		j.runAs(j.schedule)
		j.deploy(j.earlier(1))
		j.isDeclaredAs(j.earlier(1))
		j.deploy(j.schedule)
		j.isDeclaredAs(j.schedule)
	}
	cronCases["an equal schedule changes nothing"] = func(t *testing.T, j cronJob) {
		j.jobCommand(0, "set", "--schedule", j.schedule, "--grace", "auto")
		j.deploy("0" + j.schedule)
		j.runAs(j.earlier(1)).says("an operator can declare it")
		j.isDeclaredAs(j.schedule)
	}
	cronCases["a fixed grace, a failure rule and a retirement stay"] = func(t *testing.T, j cronJob) {
		for _, settings := range [][]string{{"--grace", "2h"}, {"--grace", "auto", "--failures", "per-key"}} {
			j.jobCommand(0, "set", with(settings, "--schedule", j.schedule)...)
			j.deploy(j.earlier(1))
			j.isDeclaredAs(j.schedule)
		}
		j.jobCommand(0, "retire")
		j.deploy(j.schedule)
		if jobs := run(t, 0, j.env, "job", "list", "--declared").stdout.String(); strings.Contains(jobs, j.lock) {
			t.Errorf("the job is declared:\n%s", jobs)
		}
	}
	// The second container logged "succeeded elsewhere" for work that nobody had done.
	cronCases["two containers with one name"] = func(t *testing.T, j cronJob) {
		hourly := fmt.Sprintf("%d * * * *", j.latest.Minute())
		for i, schedule := range []string{j.schedule, j.schedule, hourly} {
			line := []string{"run", j.lock, "--schedule", schedule, "--time-zone", "UTC", "--", "echo", fmt.Sprint(i)}
			p := inContainer(t, j.env, fmt.Sprint("hostname replica", i), line...)
			if schedule == hourly {
				p.expect(exit.Conflict).says("another schedule")
				j.jobCommand(exit.Failure, "check").prints("(skipped)")
			} else {
				p.expect(0)
				j.jobCommand(0, "check")
			}
		}
	}
}

// inContainer starts holdfast with a host name and mounts of its own, after a script has set them up.
func inContainer(t *testing.T, env []string, setup string, args ...string) *program {
	p := newProgram(t, env, args...)
	p.cmd.Path = "/usr/bin/env"
	prefix := strings.Fields("env unshare --map-root-user --uts --mount sh -c")
	p.cmd.Args = append(append(prefix, setup+` && exec "$@"`, "sh"), p.cmd.Args...)
	return p.start()
}

// A mount onto /etc/localtime lands on the file to which that links. The job then ran at Tokyo time
// under the name of the image's zone.
func TestCronWithTheHostsZoneMountedOverAnother(t *testing.T) {
	t.Parallel()
	s := dev(t)
	for _, image := range []string{"Etc/UTC", "Europe/Berlin"} {
		setup := "unset TZ && mount -t tmpfs none /etc && ln -s /usr/share/zoneinfo/" + image + " /etc/localtime && " +
			"mount --bind /usr/share/zoneinfo/Asia/Tokyo /etc/localtime"
		cron := func(flags ...string) *program {
			line := slices.Concat([]string{"cron", image, "0 2 * * *"}, flags, []string{"--", "true"})
			return inContainer(t, s.on(), setup, line...)
		}
		cron().expect(exit.Usage).says("needs --time-zone")
		cron("--time-zone", "Asia/Tokyo").says(cronIsUp, "02:00 JST").stops()
		if named := cron("--time-zone", image); image == "Etc/UTC" {
			named.says(cronIsUp, "02:00 Etc/UTC").stops()
		} else {
			named.expect(exit.Usage).says("another zone's rules")
		}
	}
}
