//go:build darwin || (linux && portable)

package supervise

import (
	"syscall"

	"golang.org/x/sys/unix"

	"holdfast/internal/base/platform/proctable"
)

// markAsGuardian does nothing: a process cannot rename itself here, so isGuardian
// reads the command line.
func markAsGuardian() {}

func isGuardian(p proctable.Process) bool {
	args, _ := proctable.Args(p.PID)
	return len(args) > 1 && args[1] == GuardCommand
}

const waitAll = 0

// helperAttr starts a process in its own group. There is no parent-death signal; a
// helper notices the death of its parent when their socket closes.
func helperAttr(syscall.Signal) *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

func socketPair() ([2]int, error) {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err == nil {
		unix.CloseOnExec(pair[0])
		unix.CloseOnExec(pair[1])
	}
	return pair, err
}

// watchChild sends the child's state changes until it exits, and reaps it.
func watchChild(pid int, to chan<- childChange) {
	for {
		var status unix.WaitStatus
		switch _, err := unix.Wait4(pid, &status, unix.WUNTRACED, nil); {
		case err == unix.EINTR:
		case err != nil:
			to <- childChange{signalled: true, status: int(unix.SIGKILL)}
			return
		case status.Exited():
			to <- childChange{status: status.ExitStatus()}
			return
		case status.Signaled():
			to <- childChange{signalled: true, status: int(status.Signal())}
			return
		case status.Stopped():
			to <- childChange{stopped: true, status: int(status.StopSignal())}
		}
	}
}

// replaceZombie returns 0: watchChild has reaped the command.
func replaceZombie(int) (keeper int) { return 0 }

// A lifeline has no pipes here, because the kernel cannot send SIGKILL when one closes.
// If the wrapper or the guardian dies, the other kills the command. If both die at
// once, the command keeps running.
type lifeline struct{}

const lifelineFDs = 0

func newLifeline() (lifeline, error) { return lifeline{}, nil }
func (lifeline) guardianEnds() []int { return nil }
func (lifeline) closeGuardianEnds()  {}
func (lifeline) disarmWrapper()      {}
func disarmGuardian([]int)           {}
func (lifeline) close()              {}

func (lifeline) armWrapper(pgid int) error { return tracked.follow(pgid) }
func armGuardian(_ []int, pgid int) error  { return tracked.follow(pgid) }
