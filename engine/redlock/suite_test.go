//go:build integration

package redlock_test

import (
	"flag"
	"testing"
	"time"

	"go.uber.org/goleak"

	"holdfast/driver"
	"holdfast/driver/drivertest"
	"holdfast/internal/majority"
	"holdfast/internal/testserver/redistest"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
)

func TestMain(m *testing.M) {
	flag.Parse()
	if err := flag.Set("test.parallel", "8"); err != nil { // they mostly wait for leases to run out
		panic(err)
	}
	redis.SetLogger(&logging.VoidLogger{}) // it would tell of each server that is killed
	goleak.VerifyTestMain(m)
}

// world is the addresses of some servers.
type world []string

// start starts n servers.
func start(t testing.TB, n int) (w world, servers []*redistest.Server) {
	t.Helper()
	for range n {
		servers = append(servers, redistest.Start(t))
		w = append(w, servers[len(servers)-1].Addr)
	}
	return w, servers
}

func (w world) connect(t testing.TB) []*redis.Client {
	var all []*redis.Client
	for _, addr := range w {
		c := redis.NewClient(&redis.Options{Addr: addr})
		t.Cleanup(func() { c.Close() })
		all = append(all, c)
	}
	return all
}

func (w world) Driver(t testing.TB) driver.Driver { return majority.New(w.connect(t)...) }

// line is a client with a proxy before each server.
func (w world) line(t testing.TB) (driver.Driver, []*drivertest.Proxy) {
	var proxies []*drivertest.Proxy
	var through world
	for _, addr := range w {
		p := drivertest.NewProxy(t, addr)
		proxies, through = append(proxies, p), append(through, p.Addr())
	}
	return through.Driver(t), proxies
}

// timing leaves room for a busy machine.
var timing = drivertest.Timing{TTL: 3 * time.Second, Slack: 3 * time.Second}

var claims = drivertest.Claims{
	Engine: "redlock", RunsOn: "five Redis servers that know nothing of each other", FreeTTLs: 1, FreePlus: 100 * time.Millisecond,
	Failover: "locks are kept while most servers live and none restarts empty; else two may hold",
	Choose:   "a double run costs work only, and the death of a server should cost no lock",
}

func TestEfficiency(t *testing.T) {
	t.Parallel()
	w, _ := start(t, 5)
	drivertest.Efficiency(t, timing, func(testing.TB) drivertest.BasicWorld { return w })
}

func TestCapabilities(t *testing.T) {
	t.Parallel()
	w, _ := start(t, 5)
	drivertest.Capabilities(t, timing, claims, func(testing.TB) drivertest.Line { return w.line })
}

// fragile is servers that forget when they die.
type fragile struct {
	world
	servers []*redistest.Server
	dead    *[]*redistest.Server
}

func (f fragile) stop(these []*redistest.Server) {
	for _, s := range these {
		s.Stop()
	}
	*f.dead = these
}

func (f fragile) StopAll(testing.TB) { f.stop(f.servers) }
func (f fragile) StopOne(testing.TB) { f.stop(f.servers[:1]) }

func (f fragile) StartAll(testing.TB) {
	for _, s := range *f.dead {
		s.Restart()
	}
	*f.dead = nil
}

func TestOutages(t *testing.T) {
	t.Parallel()
	w, servers := start(t, 5)
	drivertest.EfficiencyOutages(t, timing, claims, fragile{w, servers, new([]*redistest.Server)})
}
