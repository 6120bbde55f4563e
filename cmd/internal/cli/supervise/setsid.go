//go:build linux || darwin

package supervise

import (
	"os"
	"slices"
	"strings"

	"holdfast/internal/base/platform/proctable"
)

// setsid(1) runs its program in its own process, unless it leads a group, as the command does.
// Then it forks, and exits with 0 at once. The forked process takes over as the command.
// Starting the command in another process's group would avoid that, but break "kill -- -$$".

// setsidWaits reports whether a command line has a setsid that awaits its fork, and passes on its
// exit code. A regular expression would make the guardian start after more libraries.
func setsidWaits(args []string) bool {
	inOptions := false
	for word := range strings.FieldsSeq(strings.Join(args, " ")) {
		switch {
		case !inOptions || !strings.HasPrefix(word, "-"):
			inOptions = strings.HasSuffix(strings.TrimRight(word, `"'`), "setsid")
		case word == "--wait" || strings.Trim(word[1:], "cf") == "w":
			return true
		}
	}
	return false
}

// mayFork reports whether the command is setsid(1), and may leave its program behind.
func (g *guardian) mayFork() bool {
	return g.fork == 0 && g.exited == 0 && !g.setsidWaits && isSetsid(g.pgid)
}

// isSetsid reports whether the process, dead or alive, is setsid(1).
func isSetsid(pid int) bool {
	p, ok := proctable.Get(pid)
	return ok && p.Command == "setsid"
}

// namesSetsid reports whether setsid is an argument of its own, and not part of a script.
func namesSetsid(args []string) bool {
	return slices.ContainsFunc(args, func(arg string) bool {
		return arg == "setsid" || (strings.HasSuffix(arg, "/setsid") && !strings.Contains(arg, " "))
	})
}

// forkOfSetsid returns the process that setsid(1) has forked, or 0. The command must have exited,
// so that this process has adopted its children. Daemons look the same: a script may have started
// some before setsid, and the fork may have started some since.
func (g *guardian) forkOfSetsid() int {
	var fork proctable.Process
	for _, pid := range proctable.Children(os.Getpid()) {
		p, ok := proctable.Get(pid)
		// The fork may not have started its session yet.
		mayBeFork := p.Session == pid || p.Command == "setsid"
		if !ok || pid == g.pgid || !mayBeFork {
			continue
		}
		if fork.PID == 0 || !g.namesSetsid || p.StartedBefore(fork) {
			fork = p
		}
	}
	return fork.PID
}
