//go:build linux || darwin

package supervise

import (
	"os"
	"path" // with path/filepath, the guardian would start after more libraries
	"slices"
	"strconv"
	"strings"

	"holdfast/internal/base/platform/proctable"
)

// withoutDaemons returns those of a command's descendants that are not daemons. all lists parents
// before their children. These are daemons:
//
//   - a process that has started a session of its own;
//   - git's credential cache, which never does that;
//   - a process that is piped to one of those, such as the proxy of an SSH master, and its descendants.
func withoutDaemons(all []proctable.Process, hasDetached func(proctable.Process) bool) []proctable.Process {
	var daemons, left []proctable.Process
	belowLeftover := map[int]bool{}
	for _, p := range all {
		switch {
		case !hasDetached(p) && !isGitCache(p):
			left = append(left, p)
			belowLeftover[p.PID] = true
		case belowLeftover[p.Parent]:
			belowLeftover[p.PID] = true // its caller may be reading its output
		default:
			daemons = append(daemons, p)
		}
	}
	if len(daemons) == 0 || len(left) == 0 {
		return left
	}

	// An SSH master also holds the pipes of its clients, so an end counts only if no other process has it.
	ofDaemons := map[pipeEnd]bool{}
	for _, p := range daemons {
		for _, end := range pipeEnds(p.PID) {
			ofDaemons[end] = true
		}
	}
	ends := map[int]map[int]pipeEnd{}
	for _, p := range left {
		ends[p.PID] = pipeEnds(p.PID)
		for _, end := range ends[p.PID] {
			delete(ofDaemons, end)
		}
	}
	isPiped := map[int]bool{}
	return slices.DeleteFunc(left, func(p proctable.Process) bool {
		isPiped[p.PID] = isPiped[p.Parent] || facesAny(ends[p.PID], ofDaemons)
		return isPiped[p.PID]
	})
}

// A pipeEnd is one side of a pipe.
type pipeEnd struct {
	pipe   string
	writes bool
}

// pipeEnds returns the pipes of a process by their descriptors. It finds none without /proc.
func pipeEnds(pid int) map[int]pipeEnd {
	ends := map[int]pipeEnd{}
	dir := "/proc/" + strconv.Itoa(pid) + "/fd/"
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		target, _ := os.Readlink(dir + entry.Name())
		if !strings.HasPrefix(target, "pipe:") {
			continue
		}
		// The permissions of the link are the descriptor's access mode.
		if link, err := entry.Info(); err == nil {
			fd, _ := strconv.Atoi(entry.Name())
			ends[fd] = pipeEnd{pipe: target, writes: link.Mode()&0o200 != 0}
		}
	}
	return ends
}

// facesAny reports whether one of a process's pipes leads to one of the others. The pipe of its
// standard error does not count, because all of a script's work may log to a daemon.
func facesAny(own map[int]pipeEnd, others map[pipeEnd]bool) bool {
	for _, end := range own {
		if end != own[2] && others[pipeEnd{pipe: end.pipe, writes: !end.writes}] {
			return true
		}
	}
	return false
}

func isGitCache(p proctable.Process) bool {
	if !strings.HasPrefix(p.Command, "git") {
		return false
	}
	args, _ := proctable.Args(p.PID)
	return runs(args, "git-credential-cache--daemon") ||
		(runs(args, "git") && runs(args[1:], "credential-cache--daemon"))
}

// isSleep reports whether a command line is that of sleep(1). The first argument of a script with
// that name is its interpreter. Red Hat's container images have one program for all of coreutils.
func isSleep(args []string) bool {
	return runs(args, "sleep") ||
		(runs(args, "busybox") && runs(args[1:], "sleep")) ||
		(runs(args, "coreutils") && runs(args[1:], "--coreutils-prog-shebang=sleep"))
}

// runs reports whether a command line begins with the program.
func runs(args []string, program string) bool {
	return len(args) > 0 && path.Base(args[0]) == program
}
