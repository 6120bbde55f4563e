//go:build unix && !linux

package tty

import (
	"os/signal"

	"golang.org/x/sys/unix"
)

// WithoutTTOU runs fn with SIGTTOU ignored. Without cgo the signal cannot be blocked
// for one thread here, so it stays ignored in the whole process.
func WithoutTTOU(fn func()) {
	signal.Ignore(unix.SIGTTOU)
	fn()
}

// StopSelf stops this process until it is continued.
func StopSelf() { _ = unix.Kill(unix.Getpid(), unix.SIGSTOP) }
