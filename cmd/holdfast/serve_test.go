package main

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/output"
	"holdfast/internal/harness/port"
)

func TestServeStopsCleanlyAndKeeps(t *testing.T) {
	t.Parallel()
	data := filepath.Join(t.TempDir(), "new", "data")
	s := startService(t, "serve", "--data", data, "--listen", port.For(t), "--log-format", "json")
	run(t, 0, s.on(), "run", "kept", "--once-per", "24h", "--", "true")
	before, _ := s.lock(t, "kept")
	for _, sig := range []unix.Signal{unix.SIGTERM, unix.SIGINT} {
		s.signal(unix.SIGHUP) // which tools send for a reload, and which used to stop it
		run(t, 0, s.on(), "run", "after-hangup", "--", "true")
		s.signal(sig)
		s.expect(0)
		if !strings.HasPrefix(s.stderr.String(), "{") {
			t.Errorf("the log is %q, want JSON", s.stderr)
		}
		s.says(`"msg":"stopping","reason":"`+output.SignalName(sig)+`"`, `"msg":"stopped"`)
		s = startService(t, "serve", "--data", data, "--listen", s.addr, "--log-format", "json")
		if after, ok := s.lock(t, "kept"); !ok || !after.Closed || after.CreateRevision != before.CreateRevision {
			t.Errorf("after a clean stop the lock is %+v, was %+v", after, before)
		}
	}
}

// A stop does not wait for those who wait for a lock.
func TestServeStopsWithWaiters(t *testing.T) {
	t.Parallel()
	s := dev(t)
	holder := start(t, s.on(), "run", "w", "--ttl", "5s", "--grace", "200ms", "--", "sleep", "1000").runs("sleep")
	s.holds(t, "w")
	waiter := start(t, s.on(), "run", "w", "--ttl", "5s", "--", "true")
	eventually(t, "the waiter", func() bool { l, _ := s.lock(t, "w"); return l.Waiters == 1 })
	s.signal(unix.SIGTERM)
	s.expect(0)
	holder.expect(exit.Lost)
	waiter.expect(exit.Unreachable)
}

func TestServeSettings(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	config := filepath.Join(dir, "c.yaml")
	if err := os.WriteFile(config, []byte("listen: 127.0.0.1:0\npprof: true\nmax-sessions: 1\ndata: "+filepath.Join(dir, "data")+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s := startService(t, "serve", "--config", config, "--log-level", "warn")
	for path, want := range map[string]int{"/debug/pprof/": 200, "/metrics": 200} {
		res, err := http.Get("http://" + s.addr + path)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		if res.StatusCode != want {
			t.Errorf("GET %s: %d, want %d", path, res.StatusCode, want)
		}
	}
	first := start(t, s.on(), "run", "a", "--", "sleep", "1000")
	s.holds(t, "a")
	run(t, exit.Conflict, s.on(), "run", "b", "--no-wait", "--", "true")
	first.signal(unix.SIGTERM)
	first.expect(143)
	run(t, 0, s.on(), "run", "b", "--no-wait", "--", "true")
}

// What cannot work ends at once, with what to do.
func TestServeRefusals(t *testing.T) {
	t.Parallel()
	s := dev(t)
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	create(t, file)
	run(t, exit.Usage, nil, "serve", "--data", file).says("is not a directory")
	run(t, exit.Failure, nil, "serve", "--data", filepath.Join(dir, "a"), "--listen", s.addr).says("cannot listen on " + s.addr)
	run(t, exit.Usage, []string{"HOLDFAST_LISTEN=nowhere"}, "serve", "--data", dir).says("HOLDFAST_LISTEN", "want host:port")
	data := filepath.Join(dir, "data")
	startService(t, "serve", "--data", data, "--listen", "127.0.0.1:0")
	p := run(t, exit.Failure, nil, "serve", "--data", data, "--listen", "127.0.0.1:0")
	if !strings.Contains(p.stderr.String(), data) || strings.Contains(p.stderr.String(), "goroutine ") {
		t.Errorf("a second server on one directory: %q; want a refusal that names it", p.stderr)
	}
}

// A server that would fail so at each start says it by its exit code; whoever
// starts it anew can leave that. What may pass has another one.
func TestServeFailsForGood(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	foreign, damaged := filepath.Join(dir, "foreign"), filepath.Join(dir, "damaged")
	if err := os.Mkdir(foreign, 0o700); err != nil {
		t.Fatal(err)
	}
	create(t, filepath.Join(foreign, "letters"))
	run(t, exit.Permanent, nil, "serve", "--data", foreign, "--listen", "127.0.0.1:0").says("choose an empty or a new directory")

	serve := []string{"serve", "--data", damaged, "--listen", port.For(t)}
	s := startService(t, serve...)
	run(t, exit.Failure, nil, serve...).says("in use")
	s.signal(unix.SIGTERM)
	s.expect(0)
	logs, err := filepath.Glob(filepath.Join(damaged, "group-*", "*", "*.wal"))
	if err != nil || len(logs) == 0 {
		t.Fatalf("no log in %s: %v", damaged, err)
	}
	if err := os.Truncate(logs[0], 100); err != nil {
		t.Fatal(err)
	}
	run(t, exit.Permanent, nil, serve...).says("is damaged")
}

func TestServeLogsUnknownVariables(t *testing.T) {
	t.Parallel()
	p := startService(t, "serve", "--data", t.TempDir(), "--listen", "127.0.0.1:0")
	p.says("ignored=" + binaryVariable)
}
