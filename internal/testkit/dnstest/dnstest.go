// Package dnstest replaces the process's DNS resolver with one that tests
// control. Queries are answered in memory; names in the hosts file still
// resolve, and all other names do not exist.
package dnstest

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

var (
	resolver = &net.Resolver{PreferGo: true, Dial: dial}
	names    sync.Map // fully qualified name → *Name
	count    atomic.Int64
)

// Install replaces [net.DefaultResolver]. Call it from TestMain, before any
// goroutine dials.
func Install() { net.DefaultResolver = resolver }

// A Name is a host name that exists until its test ends.
type Name struct {
	// Host is the name, below the reserved domain "test".
	Host string

	ips     atomic.Pointer[[]string]
	delay   atomic.Int64
	removed chan struct{}
}

// New registers a unique name for the given IPv4 addresses.
func New(t testing.TB, ips ...string) *Name {
	t.Helper()
	if net.DefaultResolver != resolver {
		t.Fatal("dnstest: TestMain has not installed the test resolver")
	}
	n := &Name{Host: fmt.Sprintf("host%d.holdfast.test", count.Add(1)), removed: make(chan struct{})}
	n.Set(ips...)
	names.Store(n.Host+".", n)
	t.Cleanup(func() {
		names.Delete(n.Host + ".")
		close(n.removed)
	})
	return n
}

// Set replaces the addresses. Answers list them in this order.
func (n *Name) Set(ips ...string) { n.ips.Store(&ips) }

// Delay makes each later query for the name take d.
func (n *Name) Delay(d time.Duration) { n.delay.Store(int64(d)) }

func dial(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	go serve(server)
	return client, nil
}

// serve answers one query, framed as on TCP.
func serve(conn net.Conn) {
	defer conn.Close()
	var size uint16
	if binary.Read(conn, binary.BigEndian, &size) != nil {
		return
	}
	query := make([]byte, size)
	var m dnsmessage.Message
	if _, err := io.ReadFull(conn, query); err != nil || m.Unpack(query) != nil || len(m.Questions) != 1 {
		return
	}
	m.Response, m.Authoritative, m.RCode = true, true, dnsmessage.RCodeNameError
	if n, ok := names.Load(m.Questions[0].Name.String()); ok {
		m.RCode, m.Answers = dnsmessage.RCodeSuccess, n.(*Name).answer(m.Questions[0])
	}
	if reply, err := m.Pack(); err == nil {
		_, _ = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(reply))), reply...)) // the client may have left
	}
}

func (n *Name) answer(q dnsmessage.Question) (records []dnsmessage.Resource) {
	select {
	case <-time.After(time.Duration(n.delay.Load())):
	case <-n.removed:
	}
	if q.Type != dnsmessage.TypeA {
		return nil
	}
	for _, ip := range *n.ips.Load() {
		records = append(records, dnsmessage.Resource{
			Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class},
			Body:   &dnsmessage.AResource{A: netip.MustParseAddr(ip).As4()},
		})
	}
	return records
}
