//go:build integration

package main

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/internal/testkit/testwait"
)

func (p *program) awaitRetry(t *testing.T) *program {
	testwait.Until(t, "a failed attempt", func() bool { return p.ended() || strings.Contains(p.stderr.String(), "still trying") })
	return p
}

func TestRunWaitsForRoomInAQuota(t *testing.T) {
	t.Parallel()
	s, dir := dev(t), t.TempDir()
	run(t, 0, s.on(), "auth", "apply", saveFile(t, filepath.Join(dir, "policy"), `
roles: {admin: [{allow: operate, locks: "*"}], team: [{allow: lock, locks: "*"}]}
identities:
  ops: {roles: admin, tokens: ops-0123456789abcdef}
  sessions: {roles: team, tokens: sessions-0123456789abcdef, quotas: {sessions: 1}}
  locks: {roles: team, tokens: locks-0123456789abcdef, quotas: {locks: 1}}
`))
	for _, quota := range []string{"sessions", "locks"} {
		env := append(s.on(), "HOLDFAST_AUTH_TOKEN_FILE="+saveFile(t, filepath.Join(dir, quota), quota+"-0123456789abcdef"))
		handle := filepath.Join(dir, quota+".handle")
		run(t, 0, env, acquireHold("other", "1h", handle)...)
		waiter := start(t, env, "run", "job", "--wait=10m", "--", "echo", "done").awaitRetry(t)
		run(t, 0, env, "lock", "release", "--handle", handle)
		waiter.expect(0).says(quota + " quota").prints("done")
	}

	// The run's own session filled its quota, so it took any other limit for that one, and waited.
	as := func(identity string) []string {
		return append(s.on(), "HOLDFAST_AUTH_TOKEN_FILE="+filepath.Join(dir, identity))
	}
	run(t, 0, as("locks"), acquireHold("mutex", "1h", filepath.Join(dir, "mutex.handle"))...)
	refused := run(t, exit.Conflict, as("sessions"), "run", "mutex", "--limit=2", "--wait=20s", "--", "true")
	if text := refused.says("in use with limit 1").stderr.String(); strings.Contains(text, "still trying") {
		t.Errorf("it has waited: %s", text)
	}
}

// A deployment that changed --limit had all its new runs refused, despite their --wait.
func TestWaitOutlastsAnotherLimit(t *testing.T) {
	t.Parallel()
	s := dev(t)
	end := filepath.Join(t.TempDir(), "end")
	old := start(t, s.on(), "run", "pool", "--limit=3", "--", "bash", "-c", untilFile, "x", end)
	eventually(t, "a holder", func() bool { l, _ := s.lock(t, "pool"); return len(l.Holders) == 1 })
	run(t, exit.Conflict, s.on(), "run", "pool", "--limit=5", "--", "true").says("use that limit")
	run(t, exit.Conflict, s.on(), "run", "pool", "--limit=5", "--wait=1s", "--", "true").says("not granted within 1s")

	next := start(t, s.on(), "run", "pool", "--limit=5", "--wait=10m", "--", "echo", "done")
	eventually(t, "a waiter", func() bool { l, _ := s.lock(t, "pool"); return l.Waiters == 1 })
	create(t, end)
	old.expect(0)
	next.expect(0).prints("done")
	if text := next.stderr.String(); strings.Count(text, "in use with limit 3, not 5") != 1 {
		t.Errorf("want one line with both limits, got: %s", text)
	}
}

// The wait ended before the session was open, and run exited with 75 although the lock was free.
func TestShortWaitGetsAFreeLock(t *testing.T) {
	t.Parallel()
	s := dev(t)
	for _, flags := range [][]string{nil, {"--once-for=monday"}, {"--once-per=1h"}, {"--limit=2"}} {
		for _, wait := range []string{"1ns", "1ms"} {
			args := append([]string{"run", "job/" + wait + strings.Join(flags, ""), "--wait=" + wait}, flags...)
			run(t, 0, s.on(), append(args, "--", "echo", "done")...).prints("done")
		}
	}
	run(t, 0, s.on(), acquireHold("held", "1h", filepath.Join(t.TempDir(), "handle"))...)
	run(t, exit.Conflict, s.on(), "run", "held", "--wait=1ns", "--", "true").says("not granted within", "held by")
}

// A host that could not reach its gate kept the lock from all others.
func TestOthersWorkBesideAHostThatCannotArm(t *testing.T) {
	t.Parallel()
	down := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("wait") == "0" { // the check when the gate is opened
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		w.WriteHeader(http.StatusBadGateway)
	}))
	t.Cleanup(down.Close)
	s := dev(t)
	for _, command := range [][]string{
		{"run", "plain", "--wait=1h"},
		{"run", "key", "--wait=1h", "--once-for=k"},
		{"elect", "election", "--stop-on-success", "--stop-on-failure"},
	} {
		broken := start(t, s.on(), append(command, "--arm=http="+down.URL, "--", "true")...).awaitRetry(t)
		if broken.ended() {
			t.Errorf("%s has given up: %s", command, broken.stderr)
		}
		run(t, 0, s.on(), append(command, "--", "echo", "done")...).prints("done")
	}
}
