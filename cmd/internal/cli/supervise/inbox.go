//go:build linux || darwin

package supervise

import (
	"bytes"
	"encoding/json"
	"syscall"

	"golang.org/x/sys/unix"
)

// An inbox reads the wrapper's orders on demand. A goroutine that fed a channel would not
// do: the guardian must know that no renewal is waiting before it acts on a deadline.
type inbox struct {
	socket  syscall.RawConn
	ready   chan struct{} // receives when there may be something to take
	partial []byte        // the start of an order
}

func newInbox(c *conn) (*inbox, error) {
	socket, err := c.file.SyscallConn()
	if err != nil {
		return nil, err
	}
	in := &inbox{socket: socket, ready: make(chan struct{}, 1)}
	go func() {
		_ = socket.Read(func(uintptr) (done bool) {
			select {
			case in.ready <- struct{}{}:
			default:
			}
			return false
		})
	}()
	return in, nil
}

// take returns all orders that have arrived, and whether more can follow. It never blocks.
func (in *inbox) take() (orders []order, open bool) {
	_ = in.socket.Control(func(fd uintptr) {
		var buf [4096]byte
		for {
			n, err := readRetry(int(fd), buf[:])
			if n <= 0 {
				open = err == unix.EAGAIN
				return
			}
			in.partial = append(in.partial, buf[:n]...)
		}
	})
	for {
		line, rest, complete := bytes.Cut(in.partial, []byte("\n"))
		if !complete {
			return orders, open
		}
		var o order
		if json.Unmarshal(line, &o) != nil {
			return orders, false
		}
		orders, in.partial = append(orders, o), rest
	}
}

// awaitClose discards orders until the wrapper closes the socket.
func (in *inbox) awaitClose() {
	for _, open := in.take(); open; _, open = in.take() {
		<-in.ready
	}
}
