//go:build !linux

package tty

import "golang.org/x/sys/unix"

// WithoutTTOU runs fn. Blocking SIGTTOU for one thread is implemented on Linux only.
func WithoutTTOU(fn func()) { fn() }

// StopSelf stops this process until it is continued.
func StopSelf() { _ = unix.Kill(unix.Getpid(), unix.SIGSTOP) }
