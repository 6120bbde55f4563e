//go:build integration

package main

import (
	"net/http"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/internal/testkit/testutil"
)

// A hung holder kept its lock for ever, and no command noticed.
func TestLockCheckFindsStuckLocks(t *testing.T) {
	t.Parallel()
	_, database := startDatabase(t)
	for engine, env := range map[string][]string{"server": dev(t).on(), "postgres": database.env} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			check := func(code int, args ...string) *program {
				t.Helper()
				return run(t, code, env, append([]string{"lock", "check"}, args...)...)
			}
			strict := []string{"--held-over", "1ms", "--waited-over", "1ms"}
			check(0, strict...).quiet()

			election := runKeeper{t: t, env: env, lock: "election"}
			start(t, env, "elect", election.lock, "--ttl", "1m", "--", "sleep", "1000").runs("sleep")
			start(t, env, "elect", election.lock, "--ttl", "1m", "--", "sleep", "1000")
			election.queued(1)
			check(0, strict...).quiet()
			election.lockCommand(0, "get").prints("exclusive, as a candidate")

			k := runKeeper{t: t, env: env, lock: "shop/import"}
			end := k.hold(0, "--label", "hung")
			waiter := k.start("--wait", "1h", "--label", "patient", "--", "true")
			k.queued(1)
			check(0).quiet()
			check(exit.Failure, "--waited-over", "1ms").prints(k.lock, "long-wait", "hung").says("stuck locks: 1")
			check(exit.Failure, with(strict, "-o", "json")...).prints(`"problems":["long-hold","long-wait"]`)
			check(exit.Failure, with(strict, "--prefix", "shop/", "--except", "other/")...).prints(k.lock)
			check(0, with(strict, "--prefix", "other/")...).quiet()
			check(0, with(strict, "--except", "shop/", "--except", "other/")...).quiet()
			check(exit.Usage, k.lock, "--held-over", "1h").says("--prefix")
			check(exit.Usage, "--except", "")
			run(t, 0, env, "lock", "queues").prints("waiters: 2, queues: 2", k.lock, "patient")
			if out := k.lockCommand(0, "get").stdout.String(); !regexp.MustCompile(`patient.*, for \d`).MatchString(out) {
				t.Errorf("the waiter has no age:\n%s", out)
			}

			end().expect(0)
			waiter.expect(0)
			check(0, strict...).quiet()
		})
	}
}

// These commands said that a healthy standby does not answer.
func TestOperatorCommandsNameAStandby(t *testing.T) {
	t.Parallel()
	postgres, _ := startDatabase(t)
	env := []string{"HOLDFAST_ENGINE=" + postgres.Standby(t).TCP("postgres")}
	for _, command := range []string{"job check", "lock list", "lock get a", "lock check", "lock queues"} {
		run(t, exit.Unreachable, env, strings.Fields(command)...).says("is a standby", "holdfast_holders")
	}
}

func TestConsoleCommand(t *testing.T) {
	t.Parallel()
	_, database := startDatabase(t)
	run(t, exit.Usage, nil, "console").says("--engine is missing")
	run(t, exit.Usage, nil, "console", "--engine", "redis://127.0.0.1:1").says("needs PostgreSQL")
	run(t, exit.Usage, database.env, "console", "--listen", ":0").says("--cert", "--operator-token-file")

	run(t, 0, database.env, "run", "a", "--", "true")
	console := start(t, database.env, "console", "--listen", "127.0.0.1:0")
	var address string
	eventually(t, "the console's address", func() bool {
		address = regexp.MustCompile(`http://\S+/console`).FindString(console.stdout.String())
		return address != ""
	})
	res := testutil.Must(http.Get(address))(t)
	res.Body.Close()
	if res.StatusCode != http.StatusOK {
		t.Errorf("the page: %s", res.Status)
	}
	console.signal(syscall.SIGTERM)
	console.expect(0)
}
