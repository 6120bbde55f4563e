//go:build integration

package sqlgate_test

import (
	"fmt"
	"sync/atomic"
	"testing"

	"holdfast/internal/harness/faultproxy"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testwait"
)

// A proxy to a database server can also lose the reply to a request that arrived.
type proxy struct {
	*faultproxy.Proxy
	drops atomic.Int64 // calls of dropReplies
}

func loopback(port int) string { return fmt.Sprint("127.0.0.1:", port) }

func newProxy(t *testing.T, port int) *proxy {
	p := &proxy{}
	p.Proxy = faultproxy.For(t, faultproxy.Config{Target: loopback(port), NewFilter: func(c *faultproxy.Conn) faultproxy.Filter {
		drops := p.drops.Load()
		return func(d faultproxy.Direction, data []byte) []byte {
			if d == faultproxy.ToServer || p.drops.Load() == drops {
				return data
			}
			c.Close()
			return nil
		}
	}})
	return p
}

// dropReplies loses the next reply on every open connection, and closes it. The test
// fails if no reply is lost.
func (p *proxy) dropReplies(t *testing.T) {
	p.drops.Add(1)
	t.Cleanup(func() {
		testwait.Until(t, "a lost reply", func() bool { return p.Faults().Filtered > 0 })
	})
}

// stallReplies stops reading from the server. The test fails if that holds nothing back.
func (p *proxy) stallReplies(t *testing.T) (resume func()) {
	p.Stall(faultproxy.ToClient)
	return func() {
		defer p.Restore()
		if p.Faults().Stalled == 0 {
			t.Error("no reply was stalled")
		}
	}
}

// proxy returns a proxy to the shop's database, and the DSN that leads through it.
func (s *pgShop) proxy() (p *proxy, dsn string) {
	s.Helper()
	p = newProxy(s.T, pgtest.Shared(s.T).Port())
	return p, fmt.Sprintf("postgres://postgres@%s/%s?search_path=%s", p.Addr(), s.value(`SELECT current_database()`), s.schema)
}
