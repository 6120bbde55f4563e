// Package majoritytest has the fixtures that the tests of engine/redislock and
// engine/redlock share.
package majoritytest

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
	"go.uber.org/goleak"

	"holdfast"
	"holdfast/internal/driver"
	"holdfast/internal/engine/majority"
	"holdfast/internal/testkit/drivertest"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/redistest"
	"holdfast/internal/testkit/testwait"
)

// Request is the request that [Acquire] makes.
var Request = driver.AcquireRequest{ID: driver.RequestID{N: 1}, Lock: "invoices"}

// Key is the key of that request's lock.
const Key = "holdfast:lock:invoices"

// Timing leaves room for a busy machine.
var Timing = drivertest.Timing{TTL: 3 * time.Second, Slack: 3 * time.Second}

// Main runs the tests and checks that no goroutine is left.
func Main(m *testing.M) {
	redis.SetLogger(&logging.VoidLogger{}) // it would report each killed server
	// The redial loop of go-redis sleeps for up to a second before it sees that its pool is closed.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/redis/go-redis/v9/internal/pool.(*ConnPool).tryDial"))
}

// A World is the addresses of independent servers.
type World []string

// Start starts n servers.
func Start(t testing.TB, n int) (w World, servers []*redistest.Server) {
	t.Helper()
	for range n {
		s := redistest.Start(t)
		w, servers = append(w, s.Addr), append(servers, s)
	}
	return w, servers
}

// Connect returns a client that is closed with the test.
func Connect(t testing.TB, addr string) *redis.Client {
	c := redis.NewClient(&redis.Options{Addr: addr})
	t.Cleanup(func() { c.Close() })
	return c
}

// Clients returns a new client of each server.
func (w World) Clients(t testing.TB) (clients []*redis.Client) {
	for _, addr := range w {
		clients = append(clients, Connect(t, addr))
	}
	return clients
}

// Driver implements [drivertest.BasicWorld].
func (w World) Driver(t testing.TB) driver.Driver { return majority.New(w.Clients(t)...) }

// Proxied is a [drivertest.Line].
func (w World) Proxied(t testing.TB) (_ driver.Driver, proxies []*drivertest.Proxy) {
	var through World
	for _, addr := range w {
		p := drivertest.NewProxy(t, addr)
		proxies, through = append(proxies, p), append(through, p.Addr())
	}
	return through.Driver(t), proxies
}

// Fragile is a World whose servers restart empty.
type Fragile struct {
	World
	servers []*redistest.Server
	stopped int
}

// StartFragile starts n servers.
func StartFragile(t testing.TB, n int) *Fragile {
	w, servers := Start(t, n)
	return &Fragile{World: w, servers: servers}
}

// Stop kills the first n servers.
func (f *Fragile) Stop(n int) {
	for ; f.stopped < n; f.stopped++ {
		f.servers[f.stopped].Stop()
	}
}

// StopAll implements [drivertest.Servers].
func (f *Fragile) StopAll(testing.TB) { f.Stop(len(f.servers)) }

// StartAll implements [drivertest.Servers].
func (f *Fragile) StartAll(testing.TB) {
	for ; f.stopped > 0; f.stopped-- {
		f.servers[f.stopped-1].Restart()
	}
}

// Open opens a session that only the test renews.
func Open(t testing.TB, ttl time.Duration, clients ...*redis.Client) driver.Session {
	t.Helper()
	d := majority.New(clients...)
	t.Cleanup(func() { d.Close() })
	s, err := d.Open(t.Context(), driver.OpenRequest{TTL: ttl, Label: "nightly", Host: "db7"})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// Acquire makes [Request] and returns the ID of its grant.
func Acquire(t testing.TB, s driver.Session) string {
	t.Helper()
	g, err := s.Acquire(t.Context(), Request)
	if err != nil {
		t.Fatal(err)
	}
	return g.ID
}

// Manage checks the results of a constructor, and closes the locker with the test.
func Manage(t testing.TB, l *holdfast.EfficiencyLocker, err error) *holdfast.EfficiencyLocker {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := lockertest.Close(l); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	return l
}

// HandOver has waiter make [Request], waits until the holder's keepalive reports
// that, releases the grant, and expects the waiter to get the lock.
func HandOver(t testing.TB, holder driver.Session, grant string, waiter driver.Session) {
	t.Helper()
	got := make(chan error, 1)
	go func() { _, err := waiter.Acquire(t.Context(), Request); got <- err }()
	testwait.Until(t, "a keepalive that reports the waiter", func() bool {
		p, err := holder.Keepalive(t.Context())
		return err == nil && len(p.Contended) == 1 && p.Contended[0] == grant
	})
	if err := holder.Release(t.Context(), driver.ReleaseRequest{Grant: grant}); err != nil {
		t.Fatal(err)
	}
	Granted(t, got)
}

// Granted waits for the result of an acquire, and expects success.
func Granted(t testing.TB, result <-chan error) {
	t.Helper()
	select {
	case err := <-result:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(testwait.Timeout):
		t.Fatal("the waiter still waits")
	}
}
