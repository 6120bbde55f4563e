//go:build !linux

package transport

import "net"

// unread is not available here, so a drain relies on seeing a blocked reader.
func unread(net.Conn) int { return 0 }
