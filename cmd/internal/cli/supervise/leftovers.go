//go:build linux || darwin

package supervise

import (
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/internal/base/platform/proctable"
)

// A leftover is a process that outlives a command that has exited with 0, and is no daemon. It
// may be doing the command's work, so the guardian waits for it.

const (
	// leftoverWait is how long leftovers are awaited, unless the grace is longer.
	leftoverWait = time.Minute
	// settleTime is how long only daemons must be left. One look can miss a process whose parent
	// is exiting, and a daemon that is starting still has the pipes of its caller.
	settleTime = 100 * time.Millisecond
)

// leftovers is what the guardian knows about them.
type leftovers struct {
	phase    leftoverPhase
	patience time.Duration       // between the command's exit and SIGTERM
	working  []proctable.Process // at the last look
	settled  instant             // since when no look has found one, or 0
	keeper   int                 // see replaceZombie; 0 until then
}

type leftoverPhase uint8

const (
	notAwaited leftoverPhase = iota // the command runs, has failed, or was being ended
	awaited
	cutShort // they were signalled before they had finished
)

// awaitsLeftovers reports whether daemons are spared, and only leftovers keep the lock.
func (g *guardian) awaitsLeftovers() bool { return g.leftovers.phase != notAwaited && !g.endAll }

// lookAtLeftovers reports whether the guardian must go on waiting.
func (g *guardian) lookAtLeftovers() (waiting bool) {
	l := &g.leftovers
	session, _ := unix.Getsid(0)
	hasDetached := func(p proctable.Process) bool { return p.Session != session && (g.fork == 0 || p.Group != g.fork) }
	left := withoutDaemons(descendants(), hasDetached)
	l.working = left
	if len(left) == 0 {
		if l.settled == 0 {
			l.settled = bootNow()
		}
		return bootNow() < l.settled+settleTime
	}
	l.settled = 0
	idle := idleSleeps(left)
	signalEach(idle, unix.SIGKILL)
	l.working = slices.DeleteFunc(left, func(p proctable.Process) bool { return slices.ContainsFunc(idle, p.Is) })
	if len(l.working) > 0 && l.keeper == 0 {
		l.keeper = replaceZombie(g.pgid)
	}
	return true
}

// idleSleeps returns the sleeps whose timing no other leftover can depend on. That is a sleep's
// parent, or a process that has started after it, as in "sleep 5 | work". An older one does not
// count: the logger of "exec > >(tee log)" cannot exit while a sleep holds its pipe open.
func idleSleeps(left []proctable.Process) []proctable.Process {
	var sleeps, others []proctable.Process
	for _, p := range left {
		if args, _ := proctable.Args(p.PID); isSleep(args) {
			sleeps = append(sleeps, p)
		} else {
			others = append(others, p)
		}
	}
	return slices.DeleteFunc(sleeps, func(sleep proctable.Process) bool {
		return slices.ContainsFunc(others, func(p proctable.Process) bool {
			return p.PID == sleep.Parent || sleep.StartedBefore(p)
		})
	})
}

// interruptLeftovers notes that a signal is about to reach the leftovers, or has just done so.
func (g *guardian) interruptLeftovers() {
	if l := &g.leftovers; l.phase == awaited && len(l.working) > 0 {
		l.phase = cutShort
		g.conn.send(report{Event: reportCutShort, Processes: proctable.WithCommandLines(l.working)})
	}
}

// stopAwaitingLeftovers follows a stop signal. Whatever ignores that gets only the grace.
func (g *guardian) stopAwaitingLeftovers() {
	g.interruptLeftovers()
	if termAt := bootNow() + g.grace; g.leftovers.phase != notAwaited && termAt < g.drain.termAt {
		g.drain = schedule{}
		g.drain.extend(termAt, termAt+g.grace)
	}
}
