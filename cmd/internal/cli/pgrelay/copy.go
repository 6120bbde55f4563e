package pgrelay

import (
	"crypto/tls"
	"io"
	"net"
)

// bufferSize is the memory for each direction of a session.
const bufferSize = 64 << 10

// copyBoth copies in both directions until the database closes its end, which it does when
// the backend exits, or until the program no longer receives.
func copyBoth(program, database net.Conn) {
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		copyBytes(database, program)
		if half, ok := transport(database).(interface{ CloseWrite() error }); ok {
			_ = half.CloseWrite() // the other direction notices a broken connection
		}
	}()
	copyBytes(program, database)
	program.Close()
	transport(database).Close()
	<-sent
}

// copyBytes hides the connections' types from io.CopyBuffer. It would use splice, which
// needs two more descriptors for each direction.
func copyBytes(to io.Writer, from io.Reader) {
	_, _ = io.CopyBuffer(struct{ io.Writer }{to}, struct{ io.Reader }{from}, make([]byte, bufferSize))
}

// transport returns the connection below TLS.
func transport(conn net.Conn) net.Conn {
	if secure, ok := conn.(*tls.Conn); ok {
		return secure.NetConn()
	}
	return conn
}
