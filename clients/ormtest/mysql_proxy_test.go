//go:build integration && linux

package ormtest

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"regexp"
	"sync/atomic"
	"testing"
	"time"
)

var commitStatement = regexp.MustCompile(`(?i)\bCOMMIT\b`)

// A commitProxy forwards MySQL's protocol, and can hold back a COMMIT. No step of a
// block runs between the seal and the commit, so only the network can pause it there.
type commitProxy struct {
	address  string
	holdNext atomic.Bool
	held     chan heldCommit
}

// A heldCommit has left the client. The proxy forwards nothing more on its connection.
type heldCommit struct {
	packet         []byte
	client, server net.Conn
}

func (c heldCommit) disconnect() {
	c.client.Close()
	c.server.Close()
}

func startCommitProxy(t *testing.T, target string) *commitProxy {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))(t)
	t.Cleanup(func() { listener.Close() })
	p := &commitProxy{address: listener.Addr().String(), held: make(chan heldCommit, 1)}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go p.forward(client, target)
		}
	}()
	return p
}

func (p *commitProxy) forward(client net.Conn, target string) {
	server, err := net.Dial("tcp", target)
	if err != nil {
		client.Close()
		return
	}
	var holding atomic.Bool
	repliesEnded := make(chan struct{})
	go func() {
		defer close(repliesEnded)
		_, _ = io.Copy(client, server)
		if !holding.Load() {
			client.Close()
		}
	}()
	for {
		packet, err := readPacket(client)
		if err != nil {
			server.Close()
			return
		}
		if commitStatement.Match(packet) && p.holdNext.Swap(false) {
			holding.Store(true)
			_ = server.SetReadDeadline(time.Now())
			<-repliesEnded
			p.held <- heldCommit{packet, client, server}
			return
		}
		_, _ = server.Write(packet) // after an error, the other goroutine closes the client
	}
}

// readPacket reads three bytes of length, a sequence number and the payload.
func readPacket(r io.Reader) ([]byte, error) {
	var packet bytes.Buffer
	if _, err := io.CopyN(&packet, r, 4); err != nil {
		return nil, err
	}
	_, err := io.CopyN(&packet, r, int64(binary.LittleEndian.Uint32(packet.Bytes())&0xffffff))
	return packet.Bytes(), err
}

func (p *commitProxy) awaitCommit(t *testing.T) (c heldCommit) {
	select {
	case c = <-p.held:
	case <-time.After(answerTimeout):
		t.Fatal("the runner sent no COMMIT")
	}
	return c
}
