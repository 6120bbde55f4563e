//go:build !linux

package port

import (
	"io"
	"net"
)

// hold finds a free port. What it returns holds nothing: the port could not be
// listened on.
func hold() (held io.Closer, port int, err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, 0, err
	}
	return io.NopCloser(nil), l.Addr().(*net.TCPAddr).Port, l.Close()
}
