//go:build linux || darwin

package supervise

import (
	"os"
	"slices"

	"holdfast/internal/platform/proctable"
)

// setsid(1) runs its program in its own process, unless it leads a group, as the command does.
// Then it forks, and exits with 0 at once. The forked process takes over as the command.
// Starting the command in another process's group would avoid that, but break "kill -- -$$".

// isSetsid reports whether the process, dead or alive, is setsid(1).
func isSetsid(pid int) bool {
	p, ok := proctable.Get(pid)
	return ok && p.Command == "setsid"
}

// forkOfSetsid returns the process that a command has forked if it was setsid(1), or else 0.
// The command must have exited, so that this process has adopted its children.
func forkOfSetsid(command int) int {
	if !isSetsid(command) {
		return 0
	}
	for _, pid := range slices.Backward(proctable.Children(os.Getpid())) {
		p, ok := proctable.Get(pid)
		// The fork may not have started its session yet.
		if ok && pid != command && (p.Session == pid || p.Command == "setsid") {
			return pid
		}
	}
	return 0
}
