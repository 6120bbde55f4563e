//go:build linux || darwin

package supervise

import (
	"os"
	"slices"

	"holdfast/internal/lazyregexp"
	"holdfast/internal/platform/proctable"
)

// setsid(1) runs its program in its own process, unless it leads a group, as the command does.
// Then it forks, and exits with 0 at once. The forked process takes over as the command.
// Starting the command in another process's group would avoid that, but break "kill -- -$$".

// setsidWaits matches a command line in which setsid awaits its fork, and passes on its exit code.
var setsidWaits = lazyregexp.New(`\bsetsid(\s+-\S+)*\s+(-[cf]*w[cf]*|--wait)\s`)

// mayFork reports whether the command is setsid(1), and may leave its program behind.
func (g *guardian) mayFork() bool {
	return g.fork == 0 && g.exited == 0 && !setsidWaits().MatchString(g.commandLine) && isSetsid(g.pgid)
}

// isSetsid reports whether the process, dead or alive, is setsid(1).
func isSetsid(pid int) bool {
	p, ok := proctable.Get(pid)
	return ok && p.Command == "setsid"
}

// forkOfSetsid returns the process that setsid(1) has forked, or 0. The command must have exited,
// so that this process has adopted its children.
func forkOfSetsid(command int) int {
	for _, pid := range slices.Backward(proctable.Children(os.Getpid())) {
		p, ok := proctable.Get(pid)
		// The fork may not have started its session yet.
		if ok && pid != command && (p.Session == pid || p.Command == "setsid") {
			return pid
		}
	}
	return 0
}
