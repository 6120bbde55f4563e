//go:build integration && portable

package main

import (
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// Without a subreaper, a process in another session is no longer a descendant once its
// parent exits. The supervisor must remember it.
func TestPortableSupervisorEndsOrphans(t *testing.T) {
	t.Parallel()
	for _, s := range []unix.Signal{unix.SIGTERM, unix.SIGKILL} {
		file := filepath.Join(t.TempDir(), "pid")
		p := start(t, nil, fakeRunCommand, "1h", "100ms", forever, "sh", "-c",
			`setsid sh -c 'trap "" TERM; echo $$ >"$0"; exec sleep 90' "$0" & wait`, file)
		pid := pidFrom(t, file)
		p.signal(s)
		if p.wait(); s == unix.SIGTERM && alive(pid) {
			t.Error("the wrapper exited before the orphan")
		}
		gone(t, pid)
	}
}
