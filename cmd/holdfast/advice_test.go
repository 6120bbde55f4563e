//go:build integration

package main

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/output"
)

// pasteAdvice runs the rest of the line after intro in a shell, with more arguments. The
// shell's environment names no usable server, so the advice must.
func pasteAdvice(t *testing.T, message fmt.Stringer, intro, more string) *program {
	t.Helper()
	_, rest, found := strings.Cut(message.String(), intro)
	if !found {
		t.Fatalf("no %q in %q", intro, message)
	}
	line, _, _ := strings.Cut(rest, "\n")
	p := newProgram(t, []string{"HOLDFAST_SERVER=not=valid"}, "-c", `holdfast() { `+output.ShellQuote(binary(t))+` "$@"; }; `+line+" "+more)
	p.cmd.Path = "/bin/sh"
	return p.start().expect(0)
}

func TestAdviceForJobsHasItsEffect(t *testing.T) {
	t.Parallel()
	s := dev(t)
	job := func(code int, command string, options ...string) *program {
		t.Helper()
		return run(t, code, nil, slices.Concat([]string{"run", "it's a job", "--ttl=5m", "--server", s.addr}, options, []string{"--", command})...)
	}
	for _, key := range []string{"--once-for=a day", "--once-for=-1"} {
		job(1, "false", key)
		job(exit.Conflict, "true", key).says("to repeat it, add --retry-failed")
		job(0, "true", key, "--retry-failed")
		pasteAdvice(t, job(exit.Conflict, "true", key).stderr, "allow another run with:", "")
		job(0, "true", key)
	}
	job(0, "true", "--once-per=1h")
	pasteAdvice(t, job(exit.Conflict, "true").stderr, "open it now with:", "")
	job(0, "true")
	run(t, 0, s.on(), acquireHold("it's a job", "1h", filepath.Join(t.TempDir(), "handle"), "--label=pipeline 7")...)
	pasteAdvice(t, job(exit.Conflict, "true", "--wait=1ms").stderr, "see:", "").prints("pipeline 7")
}

// The advised revoke waited for a holder that had no process, and took no further flag.
func TestAdviceFreesAnAbandonedHold(t *testing.T) {
	t.Parallel()
	s, handle := dev(t), filepath.Join(t.TempDir(), "handle")
	abandon := func(name string) fmt.Stringer {
		run(t, 0, s.on(), "lock", "acquire", "--for=2h", "--handle", handle, "--", name)
		return run(t, 0, s.on(), "lock", "get", "--", name).stdout
	}
	for _, name := range []string{"it's held", "-dashed"} {
		pasteAdvice(t, abandon(name), "to free it:", "")
		s.free(t, name)
	}
	shown := abandon("deploy")
	pasteAdvice(t, shown, "to stop it:", "").prints("repeat this with --now")
	run(t, exit.Lost, nil, "lock", "renew", "--handle", handle)
	pasteAdvice(t, shown, "to stop it:", "--now")
	s.free(t, "deploy")
}
