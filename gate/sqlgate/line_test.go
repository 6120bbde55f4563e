//go:build integration

package sqlgate_test

import (
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"holdfast/internal/testkit/pgtest"
)

// line is a TCP line to the server. It can be cut: the server gets what was
// sent, and its answer is lost. It can be stalled: nobody takes what the server
// sends, and nothing says why.
type line struct {
	net.Listener
	dsn    string
	refuse atomic.Bool
	port   atomic.Int64 // where new connections go
	cuts   atomic.Int64
	door   sync.RWMutex // held to stall
}

// newLine makes a line to the shop's database.
func (s *pgShop) newLine() *line {
	s.T.Helper()
	var name string
	if err := s.db.QueryRow(`SELECT current_database()`).Scan(&name); err != nil {
		s.Fatal(err)
	}
	p := lineTo(s.T, pgtest.Shared(s.T).Port())
	p.dsn = fmt.Sprintf("postgres://postgres@%s/%s?search_path=%s", p.Addr(), name, s.schema)
	return p
}

// lineTo makes a line to a port of this machine.
func lineTo(t *testing.T, port int) *line {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	p := &line{Listener: l}
	p.port.Store(int64(port))
	go func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			if p.refuse.Load() {
				client.Close()
				continue
			}
			go p.carry(client, fmt.Sprintf("127.0.0.1:%d", p.port.Load()))
		}
	}()
	return p
}

// cut loses the next reply on every open connection, and closes it.
func (p *line) cut() { p.cuts.Add(1) }

func (p *line) stall() { p.door.Lock() }
func (p *line) flow()  { p.door.Unlock() }

func (p *line) carry(client net.Conn, to string) {
	defer client.Close()
	cuts := p.cuts.Load()
	server, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	defer server.Close()
	go func() {
		buffer := make([]byte, 32<<10)
		for {
			n, err := client.Read(buffer)
			if err == nil {
				_, err = server.Write(buffer[:n])
			}
			if err != nil {
				return
			}
		}
	}()
	buffer := make([]byte, 32<<10)
	for {
		n, err := server.Read(buffer)
		p.door.RLock()
		p.door.RUnlock() //lint:ignore SA2001 it waits while the line is stalled
		if err != nil || p.cuts.Load() != cuts {
			return
		}
		if _, err := client.Write(buffer[:n]); err != nil {
			return
		}
	}
}
