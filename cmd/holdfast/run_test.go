package main

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/remote"
)

// C57: each way to end has its own code.
func TestCasebookC57_ExitCodes(t *testing.T) {
	t.Parallel()
	s := dev(t)
	t.Run("the command's own", func(t *testing.T) {
		t.Parallel()
		run(t, 0, s.on(), "run", "c57", "--", "true")
		run(t, 7, s.on(), "run", "c57", "--", "sh", "-c", "exit 7")
		run(t, 137, s.on(), "run", "c57", "--", "sh", "-c", "kill -9 $$")
		run(t, 255, s.on(), "run", "c57", "--", "sh", "-c", "exit 255")
		if _, ok := s.lock(t, "c57"); ok {
			t.Error("the lock is not free after the runs")
		}
	})
	t.Run("not acquired", func(t *testing.T) {
		t.Parallel()
		end := filepath.Join(t.TempDir(), "end")
		holder := start(t, s.on(), "run", "c57/busy", "--label", "first", "--", "bash", "-c", untilFile, "x", end)
		h := s.holds(t, "c57/busy")
		busy := run(t, exit.Conflict, s.on(), "run", "c57/busy", "--no-wait", "--", "touch", end)
		busy.says("c57/busy", `"first"`, "grant "+h.Grant)
		run(t, exit.Conflict, s.on(), "run", "c57/busy", "--wait", "100ms", "--", "touch", end).
			says("not granted within 100ms", `"first"`, "grant "+h.Grant)
		run(t, exit.Conflict, s.on(), "run", "c57/busy", "--wait", "0", "--", "touch", end).says("is held by")
		run(t, 0, s.on(), "run", "c57/free", "--wait", "0s", "--no-wait", "--", "true")
		run(t, 3, s.on(), "run", "c57/busy", "--no-wait", "--conflict-exit-code", "3", "--", "touch", end)
		run(t, exit.Conflict, s.on(), "run", "c57/busy", "--limit", "2", "--no-wait", "--", "touch", end)
		if readFile(end) != "" || holder.ended() {
			t.Error("a command ran without the lock")
		}
		create(t, end)
		holder.expect(0)
	})
	t.Run("lost", func(t *testing.T) {
		t.Parallel()
		p := start(t, s.on(), "run", "c57/lost", "--ttl", "5s", "--grace", "200ms", "--", "sleep", "1000").runs("sleep")
		h := s.holds(t, "c57/lost")
		run(t, 0, s.on(), "lock", "revoke", "c57/lost", "--token", h.Grant)
		p.expect(exit.Lost).says("c57/lost", "revoked")
	})
	t.Run("missing", func(t *testing.T) {
		t.Parallel()
		run(t, exit.Missing, s.on(), "lock", "get", "none").says("none")
		run(t, exit.Missing, s.on(), "lock", "revoke", "none", "--token", "1")
		run(t, exit.Missing, s.on(), "session", "end", "123")
	})
}

// What is wrong with a command line is said before anything is sent, so no
// server is needed.
func TestRunUsage(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", 600)
	for _, c := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{"a", "true"}, exit.Usage, "put '--' before the command: holdfast run a -- true"},
		{[]string{"a"}, exit.Usage, "no command"},
		{[]string{"a", "--"}, exit.Usage, "no command"},
		{[]string{"--", "true"}, exit.Usage, "no lock name"},
		{[]string{"a", "b", "--", "true"}, exit.Usage, "2 arguments before '--'"},
		{[]string{"", "--", "true"}, exit.Usage, "empty"},
		{[]string{long, "--", "true"}, exit.Usage, "600 bytes"},
		{[]string{"a\x1b[2J", "--", "true"}, exit.Usage, "control character"},
		{[]string{"a", "--wait", "1s", "--no-wait", "--", "true"}, exit.Usage, "cannot be combined"},
		{[]string{"a", "--wait", "soon", "--", "true"}, exit.Usage, "want a number with its unit"},
		{[]string{"a", "--wait", "-1s", "--", "true"}, exit.Usage, "at least 0s"},
		{[]string{"a", "--ttl", "10ms", "--", "true"}, exit.Usage, "want 1s to 24h0m0s"},
		{[]string{"a", "--ttl", "25h", "--", "true"}, exit.Usage, "want 1s to 24h0m0s"},
		{[]string{"a", "--ttl", "10s", "--grace", "6s", "--", "true"}, exit.Usage, "grace ≤ TTL ÷ 2"},
		{[]string{"a", "--grace", "20s", "--", "true"}, exit.Usage, "grace ≤ TTL ÷ 2"},
		{[]string{"a", "--limit", "0", "--", "true"}, exit.Usage, "whole number from 1"},
		{[]string{"a", "--shared", "--limit", "2", "--", "true"}, exit.Usage, "cannot be combined"},
		{[]string{"a", "--retry-failed", "--", "true"}, exit.Usage, "needs --once-per"},
		{[]string{"a", "--conflict-exit-code", "256", "--", "true"}, exit.Usage, "from 0 to 255"},
		{[]string{"a", "--value", strings.Repeat("v", 4097), "--", "true"}, exit.Usage, "limit is 4096"},
		{[]string{"a", "--label", strings.Repeat("l", 257), "--", "true"}, exit.Usage, "limit is 256"},
		{[]string{"a", "--label", "x\ny", "--", "true"}, exit.Usage, "control characters"},
		{[]string{"a", "--frob", "--", "true"}, exit.Usage, "unknown flag"},
		{[]string{"a", "--server", "7433", "--", "true"}, exit.Usage, "want host:port"},
	} {
		code, stdout, stderr := execute(append([]string{"run"}, c.args...)...)
		if code != c.code || !strings.Contains(stderr, c.want) || stdout != "" {
			t.Errorf("run %.80q: code %d, stderr %q; want code %d and %q", c.args, code, stderr, c.code, c.want)
		}
	}
}

// The command is looked for before the lock is: no server is asked.
func TestRunChecksTheCommandFirst(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string, mode os.FileMode) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), mode); err != nil {
			t.Fatal(err)
		}
		return path
	}
	t.Setenv("PATH", dir+":/usr/bin:/bin")
	t.Setenv(remote.EnvServer, "127.0.0.1:1")
	write("plain", "#!/bin/sh\n", 0o600)
	for _, c := range []struct {
		command string
		code    int
		want    string
	}{
		{"no-such-command", exit.NotFound, `"no-such-command" not found`},
		{"", exit.NotFound, "name is empty"},
		{dir + "/none", exit.NotFound, "not found"},
		{"/etc/passwd/x", exit.NotFound, "not found"},
		{"plain", exit.NotExecutable, "no execute permission"},
		{dir, exit.NotExecutable, "is a directory"},
		{write("empty", "", 0o700), exit.NotExecutable, "is empty"},
		{write("interpreter", "#!/no/such/interpreter\n", 0o700), exit.NotFound, `interpreter "/no/such/interpreter"`},
		{write("crlf", "#!/bin/sh\r\n", 0o700), exit.NotFound, "CRLF"},
		{"crlf", exit.NotFound, "CRLF"},
		{write("env-crlf", "#!/usr/bin/env sh\r\n", 0o700), exit.NotFound, "CRLF"},
		{write("env-missing", "#!/usr/bin/env no-such\n", 0o700), exit.NotFound, `interpreter "no-such"`},
		{write("bare", "#!\n", 0o700), exit.NotExecutable, "names no interpreter"},
	} {
		code, _, stderr := execute("run", "a", "--", c.command)
		if code != c.code || !strings.Contains(stderr, c.want) || !strings.Contains(stderr, "nothing was acquired") && c.command != "" {
			t.Errorf("%q: code %d, stderr %q; want %d and %q", c.command, code, stderr, c.code, c.want)
		}
	}
}

// C59: argv, standard input and output, and the environment pass through.
func TestCasebookC59_ArgvPassesByteForByte(t *testing.T) {
	t.Parallel()
	s := dev(t)
	argv := []string{"-v", "--help", "--", "-o", "json", "a b", `"quoted"`, `'`, "", "line\nbreak", "\xff\xfe", "$HOME", "*", "\\", "--wait=1s"}
	p := run(t, 0, s.on(), append([]string{"run", "c59", "--", "printf", `%s\0`}, argv...)...)
	if got, want := p.stdout.String(), strings.Join(argv, "\x00")+"\x00"; got != want {
		t.Errorf("the command printed %q, want %q", got, want)
	}

	// Flags on both sides of the name, and none of the command's are eaten.
	p = run(t, 0, s.on(), "run", "--ttl", "10s", "c59", "--no-wait", "--", "cat", "-v", "/dev/null")
	if p.stdout.String() != "" {
		t.Errorf("cat -v printed %q", p.stdout)
	}

	q := newProgram(t, append(s.on(), "HOLDFAST_LOCK=old", "HOLDFAST_TOKEN=old"), "run", "c59/env", "--", "sh", "-c",
		`cat; echo "$HOLDFAST_LOCK"; echo "$HOLDFAST_TOKEN"; echo "$HOLDFAST_TOKEN_NUMBER"; echo problem >&2`)
	q.cmd.Stdin = strings.NewReader("in\x00put\n")
	q.start().expect(0).says("problem\n")
	lines := strings.Split(q.stdout.String(), "\n")
	if len(lines) != 5 || lines[0] != "in\x00put" || lines[1] != "c59/env" || !strings.HasPrefix(lines[2], lines[3]+"@") || !strings.HasSuffix(lines[2], ".x0.c59/env") {
		t.Errorf("the command printed %q", lines)
	}
}

// C58: signals that ask to end are forwarded, and the lock is free at once
// after the command ended.
func TestCasebookC58_ForwardedSignals(t *testing.T) {
	t.Parallel()
	s := dev(t)
	for _, sig := range []syscall.Signal{unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGTERM} {
		t.Run(unix.SignalName(sig), func(t *testing.T) {
			t.Parallel()
			name := "c58/" + unix.SignalName(sig)
			ready := filepath.Join(t.TempDir(), "ready")
			p := start(t, s.on(), "run", name, "--ttl", "24h", "--", "sh", "-c", `echo $$ >"$1"; sleep 1000; exit 1`, "x", ready)
			pid := pidFrom(t, ready)
			// A shell can miss a SIGINT that arrives while it starts a program.
			eventually(t, "sleep", func() bool { return len(groupOf(t, pid, "sleep")) == 1 })
			p.signal(sig)
			p.expect(128 + int(sig))
			if alive(pid) {
				t.Error("the command lives on")
			}
			if _, ok := s.lock(t, name); ok {
				t.Error("the lock is not free")
			}
		})
	}
}

// A signal that comes while holdfast waits for the lock ends it, and leaves
// the queue.
func TestRunInterruptedWhileWaiting(t *testing.T) {
	t.Parallel()
	s := dev(t)
	end := filepath.Join(t.TempDir(), "end")
	holder := start(t, s.on(), "run", "wait", "--", "bash", "-c", untilFile, "x", end)
	s.holds(t, "wait")
	p := start(t, s.on(), "run", "wait", "--", "touch", end)
	eventually(t, "the waiter", func() bool { l, _ := s.lock(t, "wait"); return l.Waiters == 1 })
	p.signal(unix.SIGINT)
	p.expect(130).says("before the command started")
	if l, _ := s.lock(t, "wait"); l.Waiters != 0 {
		t.Error("the waiter is still in the queue")
	}
	create(t, end)
	holder.expect(0)
}

// C80: equal labels on one host make no owner: the second one waits.
func TestCasebookC80_EqualLabelsDoNotShare(t *testing.T) {
	t.Parallel()
	s := dev(t)
	end := filepath.Join(t.TempDir(), "end")
	args := []string{"run", "c80", "--label", "same", "--", "bash", "-c", untilFile + `echo done`, "x", end}
	first := start(t, s.on(), args...)
	h := s.holds(t, "c80")
	second := start(t, s.on(), args...)
	eventually(t, "the second in the queue", func() bool { l, _ := s.lock(t, "c80"); return l.Waiters == 1 })
	l, _ := s.lock(t, "c80")
	if len(l.Holders) != 1 || l.Holders[0].Grant != h.Grant || l.Queue[0].Label != "same" || l.Queue[0].Session == h.Session {
		t.Errorf("got %+v, want one holder, and the second waiting in a session of its own", l)
	}
	run(t, exit.Conflict, s.on(), "run", "c80", "--label", "same", "--no-wait", "--", "true").says(`"same"`)
	create(t, end)
	first.expect(0)
	second.expect(0)
}

// C20: whichever way run ends, its session ends with it: at once if it can say
// so, else by its TTL.
func TestCasebookC20_SessionEndsWithTheRun(t *testing.T) {
	t.Parallel()
	s := dev(t)
	sessions := func() string { return run(t, 0, s.on(), "session", "list", "-o", "json").stdout.String() }
	run(t, 0, s.on(), "run", "c20", "--", "true")
	run(t, 9, s.on(), "run", "c20", "--", "sh", "-c", "exit 9")
	if got := sessions(); got != "" {
		t.Errorf("sessions after the runs ended: %s", got)
	}
	p := start(t, s.on(), "run", "c20", "--ttl", "5s", "--", "sleep", "1000")
	s.holds(t, "c20")
	kill(p.cmd.Process.Pid, unix.SIGKILL)
	eventually(t, "the session's end", func() bool { return sessions() == "" })
	s.free(t, "c20")
}

// --shared, --limit and --value reach the service.
func TestRunOptionsReachTheService(t *testing.T) {
	t.Parallel()
	s := dev(t)
	dir := t.TempDir()
	end := filepath.Join(dir, "end")
	wait := []string{"--", "bash", "-c", untilFile, "x", end}
	readers := []*program{
		start(t, s.on(), append([]string{"run", "opt/shared", "--shared", "--value", "v1"}, wait...)...),
		start(t, s.on(), append([]string{"run", "opt/shared", "--shared"}, wait...)...),
		start(t, s.on(), append([]string{"run", "opt/permits", "--limit", "2"}, wait...)...),
		start(t, s.on(), append([]string{"run", "opt/permits", "--limit", "2"}, wait...)...),
	}
	for _, name := range []string{"opt/shared", "opt/permits"} {
		eventually(t, "two holders of "+name, func() bool { l, _ := s.lock(t, name); return len(l.Holders) == 2 })
	}
	l, _ := s.lock(t, "opt/shared")
	if l.Value == nil || string(*l.Value) != "v1" || !l.Holders[0].Shared || l.Holders[0].TokenNumber != l.Holders[1].TokenNumber {
		t.Errorf("got %+v, want value v1 and one token for both", l)
	}
	l, _ = s.lock(t, "opt/permits")
	if l.Limit != 2 || l.Holders[0].Slot == l.Holders[1].Slot {
		t.Errorf("got %+v, want two slots", l)
	}
	run(t, exit.Conflict, s.on(), "run", "opt/permits", "--limit", "2", "--no-wait", "--", "true")
	create(t, end)
	for _, p := range readers {
		p.expect(0)
	}
}
