//go:build integration

package redlock_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"holdfast"
	"holdfast/driver"
	"holdfast/driver/drivertest"
	"holdfast/internal/client/majority/majoritytest"
	"holdfast/internal/testkit/testwait"
)

// A takeHook replaces each write that tries to take a key. It must call send.
type takeHook func(send func())

type hookedConn struct {
	net.Conn
	hook takeHook
}

func (c hookedConn) Write(b []byte) (n int, err error) {
	if !bytes.Contains(b, []byte("PTTL")) {
		return c.Conn.Write(b)
	}
	c.hook(func() { n, err = c.Conn.Write(b) })
	return n, err
}

func hookedClient(t *testing.T, addr string, hook takeHook) *redis.Client {
	client := redis.NewClient(&redis.Options{Addr: addr, ReadTimeout: testwait.Timeout, Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, network, addr)
		return hookedConn{c, hook}, err
	}})
	t.Cleanup(func() { client.Close() })
	return client
}

// Acquire returns when three of five servers have the key. If one of those fails at once,
// a keepalive must neither succeed on two servers nor give the lock up. It succeeds again
// when the last two have the key: by the acquire's own slow requests, or by a renewal if
// they had refused those.
func TestCasebookC67_ServerFailsJustAfterTheGrant(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ hangs, slow bool }{{false, true}, {true, true}, {false, false}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			t.Parallel()
			failJustAfterTheGrant(t, c.hangs, c.slow)
		})
	}
}

func failJustAfterTheGrant(t *testing.T, hangs, slow bool) {
	w, servers := majoritytest.Start(t, 5)
	proxy := drivertest.NewProxy(t, w[0])
	w[0] = proxy.Addr()
	clients := w.Clients(t)
	held, deliver := context.WithCancel(t.Context())
	defer deliver()
	for i := 3; slow && i < 5; i++ {
		clients[i] = hookedClient(t, w[i], func(send func()) { <-held.Done(); send() })
	}
	a, b := majoritytest.Open(t, long, clients...), open(t, w, long)
	acquire := func() string { return majoritytest.Acquire(t, a) }
	var grant string
	if slow {
		grant = acquire()
	} else {
		grant = thin(t, servers, acquire)
	}
	if hangs {
		proxy.Cut()
	} else {
		servers[0].Stop()
	}
	keepalive := func() error {
		p, err := a.Keepalive(t.Context())
		if len(p.Revoked) != 0 {
			t.Fatalf("the grant was given up: %+v", p)
		}
		return err
	}
	if err := keepalive(); driver.KindOf(err) != driver.Unavailable {
		t.Errorf("keepalive with the key on two live servers: %v, want unavailable", err)
	}
	deliver()
	testwait.Until(t, "a keepalive that succeeds, and the key on all live servers", func() bool {
		return keepalive() == nil && slices.Equal(keepers(servers[1:]), []int{1, 2, 3, 4})
	})
	if _, err := locker(t, w, long).TryAcquire(t.Context(), first.Lock); !errors.Is(err, holdfast.ErrBusy) {
		t.Errorf("try of the held lock: %v, want ErrBusy", err)
	}
	majoritytest.HandOver(t, a, grant, b)
}

// A keepalive extends the lease of all the session's grants, but cannot renew a key whose
// acquire is still waiting for its reply. The acquire must then set the key again.
func TestKeepaliveDuringAnAcquireDoesNotOutliveItsKey(t *testing.T) {
	t.Parallel()
	w, servers := majoritytest.Start(t, 1)
	held, deliver := context.WithCancel(t.Context())
	defer deliver()
	var once sync.Once
	s := majoritytest.Open(t, long, hookedClient(t, w[0], func(send func()) {
		send()
		once.Do(func() { <-held.Done() })
	}))
	granted := make(chan error, 1)
	go func() { _, err := s.Acquire(t.Context(), first); granted <- err }()
	testwait.Until(t, "the key is set", func() bool { return len(keepers(servers)) == 1 })
	// As if the reply had been under way for most of the TTL.
	if _, err := servers[0].Do("EXPIRE", key, "600"); err != nil {
		t.Fatal(err)
	}
	sent := time.Now()
	if _, err := s.Keepalive(t.Context()); err != nil {
		t.Fatal(err)
	}
	deliver()
	majoritytest.Granted(t, granted)
	reply, err := servers[0].Do("TTL", key)
	if seconds, _ := strconv.Atoi(strings.TrimPrefix(reply, ":")); err != nil || time.Duration(seconds+1)*time.Second < long-time.Since(sent) {
		t.Errorf("the key expires in %s s (%v), before the lease of %v", reply, err, long)
	}
}
