//go:build !linux

package transport

import "net"

// fileLimit returns a number of open files that every system allows.
func fileLimit() uint64 { return 1024 }

// unread is not available here, so a drain relies on seeing a blocked reader.
func unread(net.Conn) int { return 0 }
