// Package partition relays the traffic between the members of a test cluster,
// so that a test can cut one member from its peers while clients still reach it.
package partition

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"
)

// A Network is the relays of one cluster. Members are identified by index.
type Network struct {
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
	cuts    sync.Map // member → channel that is closed when the cut ends
}

// New returns a network without relays. The caller closes it.
func New() *Network {
	n := &Network{}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	return n
}

// Close stops all relays.
func (n *Network) Close() {
	n.cancel()
	n.running.Wait()
}

// Isolate holds back all traffic from and to a member until the test ends.
func (n *Network) Isolate(t testing.TB, member int) {
	healed := make(chan struct{})
	n.cuts.Store(member, healed)
	t.Cleanup(func() { close(healed) })
}

// Relay returns a loopback address that leads to target, the peer address of
// member to. Given the first bytes of a connection, from returns the member
// that dialed, or -1 if that is unknown.
func (n *Network) Relay(target string, to int, from func(first []byte) int) (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	context.AfterFunc(n.ctx, func() { l.Close() })
	n.running.Go(func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			n.running.Go(func() { n.serve(client, target, to, from) })
		}
	})
	return l.Addr().String(), nil
}

func (n *Network) serve(client net.Conn, target string, to int, from func([]byte) int) {
	ctx, cancel := context.WithCancel(n.ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { client.Close() })
	first := make([]byte, 4096)
	size, err := client.Read(first)
	if err != nil {
		return
	}
	// The member that dialed saw no refusal, so the relay retries for it.
	server, err := net.Dial("tcp", target)
	for tries := 0; err != nil; tries++ {
		if tries == 40 || ctx.Err() != nil {
			return
		}
		<-time.After(50 * time.Millisecond)
		server, err = net.Dial("tcp", target)
	}
	context.AfterFunc(ctx, func() { server.Close() })
	ends := [2]int{from(first[:size]), to}
	n.running.Go(func() {
		defer cancel()
		n.copy(client, server, nil, ends)
	})
	n.copy(server, client, first[:size], ends)
}

// copy writes pending, and then what src sends, to dst. It pauses while one of
// the ends is isolated.
func (n *Network) copy(dst, src net.Conn, pending []byte, ends [2]int) {
	buf := make([]byte, 32<<10)
	for open := true; ; {
		for _, member := range ends {
			if healed, ok := n.cuts.Load(member); ok {
				select {
				case <-healed.(chan struct{}):
				case <-n.ctx.Done():
				}
			}
		}
		if _, err := dst.Write(pending); err != nil || !open {
			return
		}
		size, err := src.Read(buf)
		pending, open = buf[:size], err == nil
	}
}
