//go:build !linux

package servecmd

// relaxTimers does nothing: only Linux has a timer slack.
func relaxTimers() {}
