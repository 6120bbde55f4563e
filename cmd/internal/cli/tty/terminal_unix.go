//go:build unix

package tty

import (
	"os"

	"golang.org/x/sys/unix"
)

// Suspend and Continue are the job control signals.
var Suspend, Continue os.Signal = unix.SIGTSTP, unix.SIGCONT

// SuspendGroup sends Suspend to this process group, as Ctrl-Z does.
func SuspendGroup() { _ = unix.Kill(0, unix.SIGTSTP) }

// A Terminal is the controlling terminal. Only its foreground process group may
// read it and receives Ctrl-C and Ctrl-Z, so a parent must hand it to a child's
// group and take it back, as a shell does. The methods of a nil Terminal do nothing.
type Terminal struct {
	fd    int
	given int // the group that received the terminal, or 0
}

// Open returns the controlling terminal, or nil if there is none.
func Open() *Terminal {
	fd, err := unix.Open("/dev/tty", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NOCTTY, 0)
	if err != nil {
		return nil
	}
	return &Terminal{fd: fd}
}

// Close releases the terminal's descriptor.
func (t *Terminal) Close() {
	if t != nil {
		unix.Close(t.fd)
	}
}

// IsForeground reports whether pgid is the foreground group.
func (t *Terminal) IsForeground(pgid int) bool {
	if t == nil {
		return false
	}
	current, err := unix.IoctlGetInt(t.fd, unix.TIOCGPGRP)
	return err == nil && current == pgid
}

// Give moves pgid to the foreground if the caller is there, and reports whether it did.
func (t *Terminal) Give(pgid int) bool {
	if !t.IsForeground(unix.Getpgrp()) || t.setForeground(pgid) != nil {
		return false
	}
	t.given = pgid
	return true
}

// TakeBack undoes Give if that group is still in the foreground, and reports whether it did.
func (t *Terminal) TakeBack() bool {
	if t == nil || t.given == 0 || !t.IsForeground(t.given) {
		return false
	}
	t.given = 0
	return t.setForeground(unix.Getpgrp()) == nil
}

func (t *Terminal) setForeground(pgid int) (err error) {
	WithoutTTOU(func() { err = unix.IoctlSetPointerInt(t.fd, unix.TIOCSPGRP, pgid) })
	return err
}
