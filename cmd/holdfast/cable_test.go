//go:build integration

package main

import (
	"io"
	"net"
	"sync"
	"testing"

	"holdfast/internal/cli/remote"
)

// A cable is a TCP proxy to a service that can be cut: nothing passes any more,
// and nobody is told.
type cable struct {
	addr string
	mu   struct {
		sync.Mutex
		cut   chan struct{}
		isCut bool
	}
}

func newCable(t *testing.T, to string) *cable {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c := &cable{addr: l.Addr().String()}
	c.mu.cut = make(chan struct{})
	t.Cleanup(func() {
		c.cut()
		l.Close()
	})
	go func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", to)
			if err != nil {
				near.Close()
				continue
			}
			t.Cleanup(func() { near.Close(); far.Close() })
			go c.carry(far, near)
			go c.carry(near, far)
		}
	}()
	return c
}

// carry copies until the cable is cut, and then swallows.
func (c *cable) carry(to, from net.Conn) {
	buf := make([]byte, 32<<10)
	for {
		n, err := from.Read(buf)
		select {
		case <-c.mu.cut:
			_, _ = io.Copy(io.Discard, from)
			return
		default:
		}
		if _, werr := to.Write(buf[:n]); err != nil || werr != nil {
			to.Close()
			return
		}
	}
}

func (c *cable) cut() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.mu.isCut {
		c.mu.isCut = true
		close(c.mu.cut)
	}
}

func (c *cable) on() []string { return []string{remote.EnvServer + "=" + c.addr} }
