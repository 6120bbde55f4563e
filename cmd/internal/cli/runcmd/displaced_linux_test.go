package runcmd

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/cmd/internal/cli/exit"
)

// An entry that could not be read passed for another command, so a person's repeat failed the job.
func TestEntryOfAnotherUser(t *testing.T) {
	inWorld(t, "unreadable", func(w *world) {
		w.skip("elsewhere", midnight, 0, "")
		dir := string(w.starts)
		files, _ := filepath.Glob(dir + "/*")
		for path, mode := range map[string]os.FileMode{filepath.Dir(dir): 0o755, dir: 0o755, files[0]: 0} {
			if err := os.Chmod(path, mode); err != nil {
				w.Fatal(err)
			}
		}
		// Root could read it in any case. The file system's user belongs to the thread.
		const nobody = 65534
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		_ = unix.Setfsuid(nobody)
		defer func() { _ = unix.Setfsuid(os.Geteuid()) }()

		w.skip("elsewhere", midnight, exit.Conflict, "another user")
		w.host.AtTerminal = true
		w.skip("elsewhere", midnight, 0, "has already run")
		w.skip("here", "--schedule=@hourly --time-zone=UTC", exit.Conflict, "another schedule")
	})
}
