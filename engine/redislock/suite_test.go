//go:build integration

package redislock_test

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
	if err := flag.Set("test.parallel", "16"); err != nil { // they mostly wait for leases to run out
		panic(err)
	}
	redis.SetLogger(&logging.VoidLogger{}) // it would tell of each server that is killed
	goleak.VerifyTestMain(m)
}

// world is one server.
type world struct{ addr string }

func connect(t testing.TB, addr string) *redis.Client {
	c := redis.NewClient(&redis.Options{Addr: addr})
	t.Cleanup(func() { c.Close() })
	return c
}

func (w world) Driver(t testing.TB) driver.Driver { return majority.New(connect(t, w.addr)) }

func TestEfficiency(t *testing.T) {
	t.Parallel()
	w := world{redistest.Start(t).Addr}
	drivertest.Efficiency(t, timing, func(testing.TB) drivertest.BasicWorld { return w })
}

// timing leaves room for a busy machine.
var timing = drivertest.Timing{TTL: 3 * time.Second, Slack: 3 * time.Second}

var claims = drivertest.Claims{
	Engine: "redislock", RunsOn: "one Redis, with or without a replica", FreeTTLs: 1, FreePlus: 100 * time.Millisecond,
	Failover: "forgotten if the replica lags or the server restarts empty: two hold",
	Choose:   "a double run costs work only, and you run Redis already",
}

// line is a client through a proxy.
func (w world) line(t testing.TB) (driver.Driver, []*drivertest.Proxy) {
	p := drivertest.NewProxy(t, w.addr)
	return world{p.Addr()}.Driver(t), []*drivertest.Proxy{p}
}

func TestCapabilities(t *testing.T) {
	t.Parallel()
	w := world{redistest.Start(t).Addr}
	drivertest.Capabilities(t, timing, claims, func(testing.TB) drivertest.Line { return w.line })
}

// fragile is a server that forgets when it dies.
type fragile struct {
	world
	s *redistest.Server
}

func (f fragile) StopAll(testing.TB)  { f.s.Stop() }
func (f fragile) StartAll(testing.TB) { f.s.Restart() }

func TestOutages(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	drivertest.EfficiencyOutages(t, timing, claims, fragile{world{s.Addr}, s})
}
