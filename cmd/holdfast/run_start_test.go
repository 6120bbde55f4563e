//go:build integration

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/cmd/internal/cli/exit"
)

func TestNestedRun(t *testing.T) {
	t.Parallel()
	s := dev(t)
	nested := func(code int, line string) *program {
		t.Helper()
		args := strings.Fields(line)
		for i := range args {
			args[i] = strings.ReplaceAll(args[i], "holdfast", binary(t))
		}
		return run(t, code, s.on(), append(args, "--", "true")...)
	}
	nested(exit.Conflict, "run a -- holdfast run a --wait 100ms").says("not reentrant")
	nested(exit.Usage, "run a -- holdfast run a").says("not reentrant")
	nested(exit.Usage, "run a -- holdfast elect a")
	nested(exit.Usage, "run a -- holdfast run b -- holdfast run a")
	nested(exit.Usage, "run a --shared -- holdfast run a")
	nested(exit.Conflict, "run a --once-for 1 -- holdfast run a --once-for 1 --retry-failed --wait 5h --conflict-exit-code 0").says("different locks")
	nested(exit.Conflict, "run a --once-for 2 -- holdfast run a --once-for 2 --no-wait --conflict-exit-code 0").says("different locks")
	nested(0, "run a --once-for 3 -- holdfast run b --once-for 3")
	nested(0, "run a -- holdfast run b")
	nested(0, "run a --shared -- holdfast run a --shared")
	nested(0, "run a --limit 2 -- holdfast run a --limit 2")
	nested(0, "run a -- holdfast run a --server "+dev(t).addr)
}

func TestElectExitsIfItsCommandCannotStart(t *testing.T) {
	t.Parallel()
	run(t, exit.NotExecutable, dev(t).on(), "elect", "e", "--", writeExecutable(t, "\x7fELF\x00")).says("not executable")
}

func TestRunArms(t *testing.T) {
	t.Parallel()
	s, dir := dev(t), t.TempDir()
	file, db, started := filepath.Join(dir, "report"), filepath.Join(dir, "shop.db"), filepath.Join(dir, "started")
	create(t, db)
	const armed = `"$0" gate show --lock l --kind file --path "$1" -o json | grep -F "$HOLDFAST_TOKEN" &&
	"$0" gate show --lock l --kind sqlite --path "$2" -o json | grep -F "$HOLDFAST_TOKEN"`
	other := dev(t) // the gates refuse its tokens
	for _, command := range [][]string{{"run", "l"}, {"elect", "l", "--stop-on-success", "--stop-on-failure"}} {
		run(t, 0, s.on(), append(command, "--arm", "file="+file, "--arm", "sqlite="+db, "--", "sh", "-c", armed, binary(t), file, db)...)
		run(t, exit.Failure, other.on(), append(command, "--arm", "file="+file, "--", "touch", started)...).says("--arm file", "not started")
		for _, bad := range []string{"--arm=tape=x", "--arm=file", "--audience=api"} {
			run(t, exit.Usage, s.on(), append(command, bad, "--", "touch", started)...)
		}
		run(t, exit.Usage, nil, append(command, "--engine", "redis://"+s.addr, "--arm", "file="+file, "--", "touch", started)...).says("no fencing tokens")
	}
	if _, err := os.Stat(started); err == nil {
		t.Error("the command started although arming failed")
	}
}

// The grant closes the lock, so a failure between the grant and exec must reopen it.
func TestCommandThatNeverStartedUsesNoPeriod(t *testing.T) {
	t.Parallel()
	s, foreignGate := dev(t), "--arm=file="+filepath.Join(t.TempDir(), "report")
	run(t, 0, dev(t).on(), "run", "l", foreignGate, "--", "true")
	once := func(code int, args ...string) {
		t.Helper()
		run(t, code, s.on(), append([]string{"run", "l", "--once-per", "24h"}, args...)...)
	}
	once(exit.NotExecutable, "--", writeExecutable(t, "true\n"))
	once(exit.NotFound, "--", writeExecutable(t, "#!/bin/sh\r\ntrue\r\n"))
	once(exit.NotExecutable, "--", writeExecutable(t, "\x7fELF\x00"))
	once(exit.NotExecutable, "--", writeExecutable(t, "#!/dev/null\n"))
	once(exit.NotFound, "--", writeExecutable(t, "#!"+writeExecutable(t, "#!/no/such/file\n")+"\n"))
	once(exit.Failure, foreignGate, "--", "true")
	once(exit.Failure, foreignGate+"/missing/directory", "--", "true")
	once(exit.NotFound, "--", "sh", "-c", "exit 127") // this one did start
	once(exit.Conflict, "--", "true")
}
