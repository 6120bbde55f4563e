//go:build integration

package main

import (
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"holdfast/cmd/internal/cli/exit"
)

// stoppable starts a job whose handler exits with 0, and which ignores SIGHUP. finish lets it end by itself.
func (k runKeeper) stoppable(flags ...string) (_ *program, finish func()) {
	const script = `trap 'exit 0' TERM INT QUIT; trap 'echo reloaded >&2' HUP; echo ready >&2; until [ -e "$0" ]; do sleep 0.05; done; echo finished`
	file := filepath.Join(k.t.TempDir(), "end")
	return k.start(with(flags, "--", "sh", "-c", "ulimit -c 0; "+script, file)...).says("ready"), func() { create(k.t, file) }
}

func init() {
	// The handler's 0 was recorded as a success, so the next host skipped the rest of the work.
	keyCases["a stopped command fails its key"] = func(t *testing.T, k runKeeper) {
		for key, s := range map[string]syscall.Signal{"SIGTERM": syscall.SIGTERM, "SIGINT": syscall.SIGINT, "SIGQUIT": syscall.SIGQUIT} {
			p, _ := k.stoppable("--once-for", key)
			p.signal(syscall.SIGHUP) // a reload must not hide the stop
			p.says("reloaded").signal(s)
			p.expect(exit.Signal+int(s)).says("was sent "+key, "--let-finish")
			k.jobCommand(exit.Failure, "check").prints(key)
			k.start("--once-for", key, "--retry-failed", "--", "echo", "the rest").expect(0).prints("the rest")
		}

		reloaded, finish := k.stoppable("--once-for", "SIGHUP")
		reloaded.signal(syscall.SIGHUP)
		reloaded.says("reloaded")
		finish()
		reloaded.expect(0)
		keyless, _ := k.stoppable()
		keyless.signal(syscall.SIGTERM)
		keyless.expect(0)
		k.jobCommand(0, "check")
	}
	keyCases["a command may finish after one signal"] = func(t *testing.T, k runKeeper) {
		p, finish := k.stoppable("--once-for", "once", "--let-finish")
		p.signal(syscall.SIGTERM)
		p.says("letting the command finish")
		finish()
		p.expect(0).prints("finished")
		k.jobCommand(0, "check")

		p, _ = k.stoppable("--once-for", "twice", "--let-finish")
		p.signal(syscall.SIGTERM)
		p.says("letting the command finish")
		<-time.After(time.Second) // an immediate repeat counts as the same signal
		p.signal(syscall.SIGTERM)
		p.expect(exit.Signal + int(syscall.SIGTERM))
		k.jobCommand(exit.Failure, "check").prints("twice")
	}
}
