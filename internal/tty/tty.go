// Package tty does job control on the controlling terminal.
package tty

import (
	"os"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A Terminal is the controlling terminal of the wrapper's session. Its
// foreground process group may read it and gets its signals (Ctrl-C, Ctrl-Z);
// as the child has a process group of its own, the wrapper must hand the
// terminal over and take it back, as a shell does.
//
// The zero terminal stands for none: every method does nothing.
type Terminal struct {
	Fd    int
	own   int // the wrapper's process group
	given int // the group that the terminal was given to, or 0
}

// Open finds the controlling terminal, if there is one.
func Open() *Terminal {
	fd, err := unix.Open("/dev/tty", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NOCTTY, 0)
	if err != nil {
		return &Terminal{Fd: -1}
	}
	return &Terminal{Fd: fd, own: unix.Getpgrp()}
}

// Close releases the terminal's descriptor.
func (t *Terminal) Close() {
	if t.Fd >= 0 {
		unix.Close(t.Fd)
		t.Fd = -1
	}
}

// ours reports whether the wrapper's group is in the foreground.
func (t *Terminal) ours() bool { return t.Fd >= 0 && t.foreground() == t.own }

// Has reports whether pgid is the foreground group.
func (t *Terminal) Has(pgid int) bool { return t.Fd >= 0 && t.foreground() == pgid }

func (t *Terminal) foreground() int {
	pgid, err := unix.IoctlGetInt(t.Fd, unix.TIOCGPGRP)
	if err != nil {
		return -1
	}
	return pgid
}

// Give makes pgid the foreground group, if the wrapper's group is it now.
func (t *Terminal) Give(pgid int) bool {
	if !t.ours() {
		return false
	}
	if t.set(pgid) != nil {
		return false
	}
	t.given = pgid
	return true
}

// TakeBack makes the wrapper's group the foreground group again, if what it
// gave the terminal to still is. It reports whether that was so.
func (t *Terminal) TakeBack() bool {
	if t.Fd < 0 || t.given == 0 || t.foreground() != t.given {
		return false
	}
	t.given = 0
	return t.set(t.own) == nil
}

func (t *Terminal) set(pgid int) (err error) {
	WithoutTTOU(func() { err = unix.IoctlSetPointerInt(t.Fd, unix.TIOCSPGRP, pgid) })
	return err
}

// WithoutTTOU runs fn with SIGTTOU blocked on its thread: a process of a
// background group that touches the terminal would be stopped otherwise.
func WithoutTTOU(fn func()) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var block, before unix.Sigset_t
	sig := uint(unix.SIGTTOU) - 1
	block.Val[sig/64] |= 1 << (sig % 64)
	if unix.PthreadSigmask(unix.SIG_BLOCK, &block, &before) == nil {
		defer func() { _ = unix.PthreadSigmask(unix.SIG_SETMASK, &before, nil) }()
	}
	fn()
}

// StopSelf stops this process as the terminal's Ctrl-Z would, and returns when
// it is continued. In an orphaned process group (nobody could continue it) the
// kernel discards the signal, and StopSelf returns at once.
//
// Once a program has asked os/signal for SIGTSTP, nothing in that package
// brings its default action back, so the system call does.
func StopSelf() {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var before sigaction
	if sigactionFor(unix.SIGTSTP, &sigaction{}, &before) != nil {
		return
	}
	// To this very thread, so that it is delivered before the call returns.
	_ = unix.Tgkill(os.Getpid(), unix.Gettid(), unix.SIGTSTP)
	_ = sigactionFor(unix.SIGTSTP, &before, nil)
}

// sigaction is the kernel's struct of that name; the zero one is the default
// action. It is only ever handed back as the kernel gave it.
type sigaction struct{ handler, flags, restorer, mask uint64 }

func sigactionFor(s unix.Signal, set, before *sigaction) error {
	_, _, errno := unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(s), uintptr(unsafe.Pointer(set)), uintptr(unsafe.Pointer(before)), 8, 0, 0)
	if errno != 0 {
		return os.NewSyscallError("rt_sigaction", errno)
	}
	return nil
}

// IsTerminal reports whether fd is a terminal.
func IsTerminal(fd int) bool {
	_, err := unix.IoctlGetTermios(fd, unix.TCGETS)
	return err == nil
}
