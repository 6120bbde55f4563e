//go:build integration

package main

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/remote"
)

func acquireHold(name, length, handle string, args ...string) []string {
	return append([]string{"lock", "acquire", name, "--for", length, "--handle", handle}, args...)
}

func TestHoldPassesBetweenStepsAndSurvivesALeaderKill(t *testing.T) {
	t.Parallel()
	p := newFleet(t, 3)
	env := []string{remote.EnvServer + "=" + p.Endpoints()}
	// Each step is a shell in a new directory, which gets only a copy of the last handle.
	dir := t.TempDir()
	step := func(code int, env []string, script string) *program {
		t.Helper()
		last := filepath.Join(dir, "lock.json")
		dir = t.TempDir()
		s := newProgram(t, env, "-c", `[ ! -e "$1" ] || cp "$1" .; "$0" `+script, binary(t), last)
		s.cmd.Path, s.cmd.Dir = "/bin/sh", dir
		return s.start().expect(code)
	}
	token := step(0, env, "lock acquire deploy/prod --for 30m --wait 1m --handle lock.json").stdout.String()
	if info, err := os.Stat(filepath.Join(dir, "lock.json")); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the handle is %v, %v; want mode 0600", info, err)
	}
	p.kill(p.leader())
	p.leader()
	step(0, nil, "lock renew --handle lock.json").prints(token)
	run(t, 0, env, "session", "list", "-o", "json").prints(`"ttl_ms":1800000`)
	run(t, exit.Conflict, env, "run", "deploy/prod", "--no-wait", "--", "true").says("lock acquire")
	step(0, nil, "lock release --handle lock.json").quiet()
	step(0, nil, "lock release --handle lock.json").quiet()
	step(exit.Lost, nil, "lock renew --handle lock.json").says("no longer held")
	run(t, 0, env, "run", "deploy/prod", "--no-wait", "--", "true")
}

// A waiter with the hold's own TTL would be granted the lock after its death, and keep it
// for the whole of --for.
func TestKilledWaiterDelaysTheNextJobBriefly(t *testing.T) {
	t.Parallel()
	s, dir := dev(t), t.TempDir()
	run(t, 0, s.on(), acquireHold("deploy", "30m", filepath.Join(dir, "first"))...)
	victim := start(t, s.on(), acquireHold("deploy", "30m", filepath.Join(dir, "victim"))...)
	s.queued(t, "deploy", 1)
	next := start(t, s.on(), "run", "deploy", "--ttl", "5m", "--", "true")
	s.queued(t, "deploy", 2)
	victim.signal(syscall.SIGKILL)
	victim.wait()
	killed := time.Now()
	run(t, 0, nil, "lock", "release", "--handle", filepath.Join(dir, "first"))
	next.expect(0)
	delay := time.Since(killed)
	t.Logf("the next job ended %v after the kill", delay)
	if delay > 2*holdfast.DefaultTTL {
		t.Errorf("the delay is more than twice the default TTL")
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 1 {
		t.Errorf("the directory has %v, %v; want only the first handle", left, err)
	}
}

func TestHoldIsArmedRevokedAndReplaced(t *testing.T) {
	t.Parallel()
	s, other, dir := dev(t), dev(t), t.TempDir()
	handle, file := filepath.Join(dir, "lock.json"), filepath.Join(dir, "report")
	create(t, handle) // as mktemp does
	token := strings.TrimSpace(run(t, 0, s.on(), acquireHold("l", "1h", handle, "--arm", "file="+file)...).stdout.String())
	run(t, 0, nil, "gate", "show", "--lock", "l", "--kind", "file", "--path", file, "-o", "json").prints(token)
	run(t, exit.Failure, other.on(), acquireHold("l", "1h", handle+"2", "--arm", "file="+file)...).says("--arm file", "not held")
	other.free(t, "l")

	run(t, exit.Conflict, s.on(), acquireHold("l", "1h", handle+"2", "--no-wait")...).says("is held by")
	run(t, exit.Usage, s.on(), acquireHold("m", "1h", handle)...).says(`still holds lock "l"`)
	run(t, exit.Usage, other.on(), acquireHold("m", "1h", handle)...).says("another lock service")
	run(t, 0, nil, "lock", "renew", "--handle", handle).prints(token)

	run(t, 0, s.on(), "lock", "revoke", "l", "--token", s.holds(t, "l").Grant)
	run(t, exit.Lost, nil, "lock", "renew", "--handle", handle).says("was revoked by")
	for range 2 {
		run(t, exit.Lost, nil, "lock", "release", "--handle", handle).says("was revoked", "may have run without the lock")
	}
	run(t, 0, s.on(), acquireHold("l", "1h", handle, "--no-wait")...)
	for _, step := range []string{"renew", "release"} {
		run(t, exit.Usage, []string{"HOLDFAST_TOKEN=" + token}, "lock", step, "--handle", handle).says("belongs to another hold")
		run(t, exit.Usage, nil, "lock", step, "--handle", handle, "--service-domain", strings.Repeat("a", 32)).says("another lock service")
	}
	holder := s.holds(t, "l")
	inside := append(s.on(), "HOLDFAST_TOKEN="+holder.Token)
	run(t, 0, inside, "lock", "renew", "--handle", handle).prints(holder.Token)
	run(t, exit.Usage, inside, "run", "l", "--", "true").says("held by this pipeline")
	run(t, 0, s.on(), "session", "end", holder.Session)
	run(t, exit.Lost, inside, "lock", "release", "--handle", handle).says("was revoked", "may have run without the lock")
	run(t, 0, inside, "run", "l", "--", "true").quiet()
}

// The release of an expired hold succeeded, so its pipeline was green.
func TestReleaseTellsAnExpiryFromARepetition(t *testing.T) {
	t.Parallel()
	s, dir := dev(t), t.TempDir()
	handle, copied := filepath.Join(dir, "lock.json"), filepath.Join(dir, "copy.json")
	run(t, 0, s.on(), acquireHold("l", "1h", handle)...)
	noError(t, os.WriteFile(copied, []byte(readFile(handle)), 0o600))
	run(t, 0, nil, "lock", "release", "--handle", handle).quiet()

	run(t, 0, s.on(), acquireHold("l", "5s", handle)...)
	s.free(t, "l")
	run(t, exit.Lost, nil, "lock", "release", "--handle", handle).says("has expired")
	run(t, 0, nil, "lock", "release", "--handle", copied).quiet()
}

func TestBadHandleChangesNothing(t *testing.T) {
	t.Parallel()
	s, dir := dev(t), t.TempDir()
	good, bad := filepath.Join(dir, "good"), filepath.Join(dir, "bad")
	run(t, 0, s.on(), acquireHold("held", "1h", good)...)
	text := readFile(good)
	refused := func(code int, cause string, args ...string) {
		t.Helper()
		got, stdout, stderr := execute(append(args, "--server", s.addr)...)
		if got != code || stdout != "" || !strings.Contains(stderr, cause) {
			t.Errorf("holdfast %q: code %d, stdout %q, stderr %q; want %d and %q", args, got, stdout, stderr, code, cause)
		}
	}
	for content, cause := range map[string]string{
		text[:len(text)/2]:           "damaged",
		`{"name":"a package"}`:       "not written by",
		strings.Repeat("x", 100_000): "longer than",
		strings.Replace(text, `"holdfast_handle":1`, `"holdfast_handle":2`, 1): "version 2",
		strings.Replace(text, `"lock":"held"`, `"lock":"other"`, 1):            "no token of its lock",
		strings.Replace(text, `"session":"`, `"session":"x`, 1):                "not ID.SECRET",
	} {
		noError(t, os.WriteFile(bad, []byte(content), 0o600))
		refused(exit.Usage, cause, "lock", "renew", "--handle", bad)
		refused(exit.Usage, cause, "lock", "release", "--handle", bad)
		refused(exit.Usage, cause, acquireHold("free", "1h", bad)...)
		if readFile(bad) != content {
			t.Errorf("the file that is %s was changed", cause)
		}
	}
	refused(exit.Missing, "no such file", "lock", "renew", "--handle", bad+"2")
	refused(exit.Usage, "is a directory", "lock", "release", "--handle", dir)
	refused(exit.Usage, "not a regular file", acquireHold("free", "1h", dir)...)
	refused(exit.Usage, "cannot write to its directory", acquireHold("free", "1h", filepath.Join(dir, "missing", "h"))...)
	refused(exit.Missing, "no lock", "lock", "get", "free")

	// A copy may have passed through a Windows machine.
	noError(t, os.WriteFile(bad, []byte("\ufeff"+strings.ReplaceAll(text, "\n", "\r\n")), 0o600))
	run(t, 0, nil, "lock", "renew", "--handle", bad).prints(s.holds(t, "held").Token)
}
