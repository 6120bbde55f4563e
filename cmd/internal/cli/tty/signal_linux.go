package tty

import (
	"os"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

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
