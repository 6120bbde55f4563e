package tty

import "os"

// Suspend and Continue are nil, because Windows has no job control.
var Suspend, Continue os.Signal

// SuspendGroup does nothing on Windows.
func SuspendGroup() {}

// StopSelf does nothing on Windows.
func StopSelf() {}

// WithoutTTOU runs fn.
func WithoutTTOU(fn func()) { fn() }
