//go:build integration

package main

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/internal/base/platform/proctable"
	"holdfast/internal/testkit/venv"
)

// oldFile returns a file with the content "old\n", in a new directory.
func oldFile(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "invoices.csv")
	noError(t, os.WriteFile(path, []byte("old\n"), 0o600))
	return path
}

// wantOutput checks a file's content, and that no staged version is left.
func wantOutput(t *testing.T, path, want string) {
	t.Helper()
	left, _ := filepath.Glob(filepath.Dir(path) + "/.*.holdfast/*.scratch")
	if got, err := os.ReadFile(path); err != nil || string(got) != want || len(left) > 0 {
		t.Errorf("the file has %d bytes, %.40q (%v), want %.40q; left behind: %q", len(got), got, err, want, left)
	}
}

func TestRunOutput(t *testing.T) {
	t.Parallel()
	s := dev(t)
	const daemon = `mkfifo "$0.up"; setsid sh -c ': >"$0.up"; while [ -e "$0" ]; do sleep 1; done' "$0" 2>/dev/null `
	for name, c := range map[string]struct {
		script, grace, want, says string
		code                      int
	}{
		"replaced":         {`cat "$0"; echo new >/dev/stdout`, "1m", "old\nnew\n", "", 0},
		"empty":            {`true`, "1m", "", "", 0},
		"large":            {`head -c 20000000 /dev/zero`, "1ms", strings.Repeat("\x00", 20_000_000), "", 0},
		"background step":  {`(sleep 0.1; echo new) &`, "1m", "new\n", "", 0},
		"silent daemon":    {daemon + `>/dev/null & cat "$0.up"; echo new`, "1m", "new\n", "", 0},
		"failed":           {`echo half; exit 3`, "1m", "old\n", "", 3},
		"killed":           {`echo half; kill -9 $$`, "1m", "old\n", "", 137},
		"slow step":        {`(sleep 1; echo new) &`, "50ms", "new\n", "", 0},
		"orphaned sleep":   {`sleep 1000 & echo new`, "50ms", "new\n", "", 0},
		"writing daemon":   {daemon + `& cat "$0.up"`, "50ms", "old\n", "redirect the daemon's output", exit.Failure},
		"written directly": {`echo dump >"$0"`, "1m", "dump\n", "print to standard output", exit.Failure},
		"gate damaged":     {`echo new; rm "${0%/*}"/.*.holdfast/record`, "1m", "old\n", "was not replaced", exit.Failure},
	} {
		t.Run(name, func(t *testing.T) {
			path := oldFile(t)
			run(t, c.code, s.on(), "run", name, "--ttl", "10m", "--grace", c.grace, "--output", path, "--", "sh", "-c", c.script, path).says(c.says)
			wantOutput(t, path, c.want)
		})
	}
}

func TestRecipeOutput(t *testing.T) {
	t.Parallel()
	r := newRecipeShell(t)
	r.sh(r.blocks("Write a file", 1)[0]).expect(0).quiet()
	wantOutput(t, filepath.Join(r.dir, "invoices.csv"), "")
}

// A service manager signals all processes at once. A stalled run saw the command's exit before its own
// signal, and published half a file.
func TestRunOutputKeepsTheFileIfAStopOvertakesRun(t *testing.T) {
	t.Parallel()
	s := dev(t)
	for i := range 16 {
		path, pidFile := oldFile(t), filepath.Join(t.TempDir(), "pid")
		const script = `trap 'exit 0' TERM; echo half; echo $$ >"$0"; while :; do sleep 0.05; done`
		p := start(t, s.on(), "run", "l", "--ttl", "10m", "--output", path, "--", "sh", "-c", script, pidFile)
		pid := pidFrom(t, pidFile)
		command, _ := proctable.Get(pid)
		p.signal(syscall.SIGSTOP)
		p.signal(syscall.SIGTERM)
		if i%4 == 0 { // the guardian too
			noError(t, syscall.Kill(command.Parent, syscall.SIGTERM))
		}
		noError(t, syscall.Kill(pid, syscall.SIGTERM))
		gone(t, pid)
		p.signal(syscall.SIGCONT)
		p.expect(exit.Failure).says("was not replaced", "SIGTERM")
		wantOutput(t, path, "old\n")
	}
}

func TestRunOutputKeepsTheFileAfterAStopSignal(t *testing.T) {
	t.Parallel()
	path := oldFile(t)
	p := start(t, dev(t).on(), "run", "l", "--output", path, "--", "sh", "-c", `trap 'exit 0' TERM; echo half; sleep 1000 & wait`).runs("sleep")
	p.signal(syscall.SIGTERM)
	p.expect(exit.Failure).says("was not replaced", "SIGTERM")
	wantOutput(t, path, "old\n")
}

// The command ignores its failed writes, as many do.
func TestRunOutputFailsOnAFullDisk(t *testing.T) {
	t.Parallel()
	r := newRecipeShell(t)
	r.sh(`mkdir small; unshare -rm sh -ec 'mount -t tmpfs -o size=256k none small; echo old >small/f
		holdfast run job --once-for monday --output small/f -- sh -c "head -c 9000000 /dev/zero; true" || echo "code $? $(cat small/f)"
		holdfast lock get job
		holdfast run job --once-for monday --retry-failed --output small/f -- echo second try; cat small/f'`).
		expect(0).says("no space left").prints("code 1 old", `"monday" failed`, "second try")
}

// The paused job wakes after its successor has finished, and before its own supervisors.
// The control writes the file directly, which --arm cannot fence.
func TestPausedJobNeverOverwritesItsSuccessor(t *testing.T) {
	t.Parallel()
	s := dev(t)
	for lock, c := range map[string]struct {
		flag, redirect, want string
		code                 int
	}{
		"fenced":  {"--output=", "", "successor\n", 0},
		"control": {"--arm=file=", ` >"$0"`, "stale\n", exit.Failure},
	} {
		path := oldFile(t)
		job := func(script string) []string {
			return []string{"run", lock, "--ttl", "1h", c.flag + path, "--", "sh", "-c", script + c.redirect, path}
		}
		p := start(t, s.on(), job(`echo $$ >"$0.pid"; until [ -e "$0.go" ]; do sleep 0.02; done; echo stale`)...)
		command := pidFrom(t, path+".pid")
		p.signal(syscall.SIGSTOP)
		run(t, 0, s.on(), "lock", "revoke", lock, "--token", s.holds(t, lock).Grant, "--now")
		run(t, c.code, s.on(), job("echo successor")...)
		noError(t, os.WriteFile(path+".go", nil, 0o600))
		gone(t, command)
		p.signal(syscall.SIGCONT)
		if lock == "fenced" {
			p.expect(exit.Lost)
		}
		p.wait()
		wantOutput(t, path, c.want)
	}
}

func TestRunOutputRefusesBadInput(t *testing.T) {
	t.Parallel()
	r := newRecipeShell(t)
	r.sh(`mkdir dir; mkfifo pipe; holdfast run other --output day-1 -- true; holdfast run other --output day-2 -- true`).expect(0)
	for code, cases := range map[int]map[string]string{
		exit.Usage: {
			`""`: "local file", "new/": "local file", "json": "./", "-": "./", "--no-wait": "--output", "s3://bucket/key": "--output",
			"a --output b": "once", "a --shared": "overwrite", "a --limit 2": "overwrite",
		},
		exit.Failure: {"dir": "not a regular file", "pipe": "not a regular file", "no/file": "must exist", "day-1": `"other"`},
	} {
		for args, text := range cases {
			r.sh("holdfast run l --output " + args + " -- make-invoices").expect(code).says(text)
		}
	}
	r.logged("make-invoices", 0)
	if gates, _ := filepath.Glob(r.dir + "/.*.holdfast"); len(gates) != 2 {
		t.Errorf("refused runs left gates behind: %q", gates)
	}
}

// A direct write only caused a warning.
func TestRunFailsIfItsCommandWritesPastTheGate(t *testing.T) {
	t.Parallel()
	r := newRecipeShell(t)
	for _, script := range []string{"echo created >f", "echo appended >>f", "sed -i s/a/b/ f", "touch -d 2001-01-01 g; mv g f"} {
		r.sh("holdfast run l --arm file=f -- sh -c '" + script + "'").expect(exit.Failure).says("file f was changed without passing its gate")
	}
	r.sh("holdfast run l --arm file=f -- sh -c 'touch -d 2002-01-01 f; exit 7'").expect(7)
	r.sh("holdfast run l --arm file=f -- cat f").expect(0).quiet()
	python, err := venv.Python()
	noError(t, err)
	r.sh("env '" + pythonPath(t) + "' holdfast run l --arm file=f -- '" + python + `' -c 'import os, holdfast.gates
for text in "abcd": holdfast.gates.FileGate("f").write(os.environ["HOLDFAST_TOKEN"], text)'`).expect(0).quiet()

	bucket, _ := drillBucket(t)
	object := bucket + "/prices"
	armed := "holdfast run l --arm s3=" + object + " -- curl -sS --noproxy '*' " + object
	r.sh(armed + " -o copy").expect(0).quiet()
	for _, upload := range []string{"copy", "f"} {
		r.sh(armed+" -T "+upload).expect(exit.Failure).says(object, "without passing its gate")
	}
	r.sh(armed).expect(exit.Failure).says("wrote it directly", "puts a header into its data")
}

// A cleanup of old files removed the gate's record, and the error named no cure.
func TestRunOutputAfterItsRecordWasDeleted(t *testing.T) {
	t.Parallel()
	s, path := dev(t), oldFile(t)
	state := filepath.Join(filepath.Dir(path), ".invoices.csv.holdfast")
	export := []string{"run", "export", "--ttl=5m", "--output", path, "--", "echo", "new"}
	run(t, 0, s.on(), export...)
	noError(t, os.Remove(filepath.Join(state, "record")))
	run(t, exit.Failure, s.on(), export...).says(state + "; to reset the gate, make sure that no earlier holder is still running, and remove that directory")
	noError(t, os.RemoveAll(state))
	run(t, 0, s.on(), export...)
}

// Dated file names left one hidden directory each.
func TestPruneFilesRemovesOnlyUnusedGatesOfDeletedFiles(t *testing.T) {
	t.Parallel()
	s, dir := dev(t), t.TempDir()
	for _, name := range []string{"deleted", "emptied", "kept", "locked", "recent"} {
		run(t, 0, s.on(), "run", "export", "--ttl=5m", "--output", filepath.Join(dir, name), "--", "true")
	}
	for _, name := range []string{"deleted", "emptied", ".emptied.holdfast/record", "locked", "recent"} {
		noError(t, os.Remove(filepath.Join(dir, name)))
	}
	noError(t, os.Mkdir(filepath.Join(dir, "other.holdfast"), 0o755))
	locked, err := os.Open(filepath.Join(dir, ".locked.holdfast"))
	noError(t, err)
	defer locked.Close()
	noError(t, syscall.Flock(int(locked.Fd()), syscall.LOCK_EX)) // as a writer does for its last step
	// The command prunes while its own file does not exist yet.
	const script = `cd "$1" && touch -d '8 days ago' .deleted.* .emptied.* .kept.* .locked.* .running.* other.* && "$0" gate prune-files .`
	run(t, 0, s.on(), "run", "export", "--ttl=5m", "--output", filepath.Join(dir, "running"), "--", "sh", "-c", script, binary(t), dir)
	wantOutput(t, filepath.Join(dir, "running"), "gates removed: 2\n")
	entries, err := os.ReadDir(dir)
	noError(t, err)
	var left []string
	for _, e := range entries {
		left = append(left, e.Name())
	}
	if got, want := strings.Join(left, " "), ".kept.holdfast .locked.holdfast .recent.holdfast .running.holdfast kept other.holdfast running"; got != want {
		t.Errorf("left %q, want %q", got, want)
	}
	run(t, 0, nil, "gate", "prune-files", dir, "--unused-for=0s", "-o", "json").prints(`"removed"`)
	run(t, exit.Missing, nil, "gate", "prune-files", filepath.Join(dir, "absent"))
}
