//go:build !portable

package supervise

import (
	"os"

	"golang.org/x/sys/unix"
)

const maxTripwires = 256 // two descriptors each

// tripwires makes the kernel kill detached groups if the guardian dies, for the
// case that the wrapper is killed with it. It maps a group to a pipe whose ends
// are both armed: whichever closes first triggers the other.
type tripwires map[int][2]int

// scan covers the groups that exist now.
func (t tripwires) scan(pgid int) {
	for group := range t {
		if unix.Kill(-group, 0) == unix.ESRCH {
			t.remove(group)
		}
	}
	for _, p := range detached(os.Getpid(), pgid) {
		pipe, known := t[p.Group]
		if known || !inPrivateGroup(p) || len(t) == maxTripwires || unix.Pipe2(pipe[:], unix.O_CLOEXEC) != nil {
			continue
		}
		t[p.Group] = pipe
		for _, fd := range pipe {
			_ = signalOnClose(fd, -p.Group, unix.SIGKILL) // fails if the group is gone
		}
	}
}

func (t tripwires) remove(group int) {
	for _, fd := range t[group] {
		_, _ = unix.FcntlInt(uintptr(fd), unix.F_SETFL, 0) // clears O_ASYNC
	}
	unix.Close(t[group][0])
	unix.Close(t[group][1])
	delete(t, group)
}

func (t tripwires) clear() {
	for group := range t {
		t.remove(group)
	}
}
