//go:build integration

package main

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/render"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

// A contractCase is a row of the table that every client runs.
type contractCase struct{ Name, Key, Then, Wait, Option, Result string }

// skipCode is the --conflict-exit-code of these tests, which tells a skip from a failure.
const skipCode = 42

// appliesToTheCommand leaves out what needs a library: the command has no skip_running, awaits
// a running key by default, and cannot tell that it runs inside its own key's work.
func (c contractCase) appliesToTheCommand() bool {
	unchosen := c.Key == "running" && c.Wait == "none" && c.Option == ""
	return c.Option != "skip_running" && c.Key != "own" && !unchosen
}

func TestRunOnceContract(t *testing.T) {
	t.Parallel()
	var table struct{ Cases []contractCase }
	noError(t, json.Unmarshal([]byte(readFile("../../clients/conformance/testdata/run-once.json")), &table))
	postgres := testutil.Must(pgtest.Start())(t)
	t.Cleanup(func() { _ = postgres.Stop() })
	for service, env := range map[string][]string{"server": dev(t).on(), "postgres": {"HOLDFAST_ENGINE=" + postgres.TCP("postgres")}} {
		for i, c := range table.Cases {
			if c.appliesToTheCommand() {
				t.Run(service+"/"+c.Name, func(t *testing.T) {
					t.Parallel()
					contractRun{t, env, fmt.Sprint("job", i), filepath.Join(t.TempDir(), "end")}.check(c)
				})
			}
		}
	}
}

// A contractRun is one case on one service.
type contractRun struct {
	t    *testing.T
	env  []string
	lock string
	end  string // the other run ends when this file exists
}

func (r contractRun) check(c contractCase) {
	other := r.prepare(c)
	args := []string{"--conflict-exit-code", fmt.Sprint(skipCode)}
	args = append(args, map[string][]string{"zero": {"--no-wait"}, "short": {"--wait", "1s"}}[c.Wait]...)
	if c.Option == "retry_failed" {
		args = append(args, "--retry-failed")
	}
	call := r.start("key", append(args, "--", "echo", "ran")...)
	if c.Then != "" {
		eventually(r.t, "the wait", func() bool { return strings.Contains(call.stderr.String(), "waiting for ") })
		r.finish(other, c.Then)
	}
	call.expect(map[string]int{"ran": 0, "skipped": skipCode, "closed": exit.Conflict, "busy": exit.Conflict}[c.Result])
	if ran := strings.Contains(call.stdout.String(), "ran"); ran != (c.Result == "ran") {
		r.t.Errorf("the work ran: %t, want %s", ran, c.Result)
	}
}

func (r contractRun) start(key string, args ...string) *program {
	return start(r.t, r.env, append([]string{"run", r.lock, "--ttl", "5m", "--once-for", key}, args...)...)
}

// prepare puts the key into the case's state, and returns the other run.
func (r contractRun) prepare(c contractCase) *program {
	if c.Key == "free" {
		return nil
	}
	key, code := "key", 0
	if c.Key == "other" {
		key = "other"
	}
	if c.Key == "failed" || c.Then == "fails" {
		code = 1
	}
	other := r.start(key, "--", "bash", "-c", fmt.Sprint("echo started; ", untilFile, "exit ", code), "x", r.end)
	eventually(r.t, "the other run", func() bool { return strings.Contains(other.stdout.String(), "started") })
	if then, ended := map[string]string{"succeeded": "succeeds", "failed": "fails", "lost": "is-lost"}[c.Key]; ended {
		r.finish(other, then)
		other.wait()
	}
	return other
}

func (r contractRun) finish(other *program, then string) {
	if then != "is-lost" {
		create(r.t, r.end)
		return
	}
	var l render.LockJSON
	noError(r.t, json.Unmarshal([]byte(run(r.t, 0, r.env, "lock", "get", r.lock, "-o", "json").stdout.String()), &l))
	run(r.t, 0, r.env, "lock", "revoke", r.lock, "--now", "--token", l.Holders[0].Grant)
	other.signal(syscall.SIGKILL)
}
