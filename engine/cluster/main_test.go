package cluster

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"holdfast/engine/cluster/internal/dial"
	"holdfast/engine/cluster/internal/mux"
	"holdfast/internal/driver"
	"holdfast/internal/harness/port"
	"holdfast/internal/harness/proc"
	"holdfast/internal/server"
	"holdfast/internal/server/peer"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/servertest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
	"holdfast/internal/testkit/virtual"
)

// The environment variables that make this test binary a server process.
const (
	envDir    = "HOLDFAST_TEST_SERVER_DIR"
	envListen = "HOLDFAST_TEST_SERVER_LISTEN"
	// of a cluster: this member's name, and all members
	envName     = "HOLDFAST_TEST_SERVER_NAME"
	envFounders = "HOLDFAST_TEST_SERVER_FOUNDERS"
)

const readyLine = "ready to serve"

func TestMain(m *testing.M) {
	if dir := os.Getenv(envDir); dir != "" {
		os.Exit(serveProcess(dir, os.Getenv(envListen)))
	}
	goleak.VerifyTestMain(m)
}

// serveProcess is a server process: it prints readyLine when it serves, and ends on
// SIGTERM.
func serveProcess(dir, listen string) int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	cfg := server.Config{Listen: listen, Dir: dir, Logger: slog.New(slog.DiscardHandler)}
	if name := os.Getenv(envName); name != "" {
		list, err := server.ParseFounders(os.Getenv(envFounders))
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		i := slices.IndexFunc(list, func(f peer.Founder) bool { return f.Name == name })
		cfg.Tick, cfg.Cluster = 50*time.Millisecond, server.ClusterConfig{Name: name, PeerListen: list[i].Addr, Founders: list}
		cfg.Hooks.NewAddresses = true
	}
	s, err := server.Start(ctx, cfg)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	fmt.Println(readyLine)
	<-ctx.Done()
	end, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := s.Stop(end); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

// process is a server in a process of its own, which can be killed and started again on
// the same data and address.
type process struct {
	proc.Program
	t      testing.TB
	addr   string
	starts int
}

// newProcess prepares a server process, which is killed when the test ends.
func newProcess(t testing.TB, dir string, env ...string) *process {
	p := &process{t: t, addr: port.For(t)}
	p.Args, p.Env = os.Args[:1], append(env, envDir+"="+dir, envListen+"="+p.addr)
	t.Cleanup(func() {
		if err := p.Err(); err != nil {
			t.Error(err)
		}
		p.Kill()
	})
	return p
}

// startProcess starts a server process. Its data is below the temporary
// directory, which should be a real disk for numbers to mean something.
func startProcess(t testing.TB) *process {
	t.Helper()
	p := newProcess(t, t.TempDir())
	p.start()
	return p
}

func (p *process) start() { startTogether(p.t, p) }

// startTogether starts those that do not run, and only then waits until they serve: a
// member needs a majority for that.
func startTogether(t testing.TB, processes ...*process) {
	t.Helper()
	for _, p := range processes {
		if !p.Running() {
			testutil.Check(t, p.Start())
			p.starts++
		}
	}
	for _, p := range processes {
		testutil.Check(t, p.Await("the server", func() bool { return strings.Count(p.Output(), readyLine) == p.starts }))
	}
}

// service is a server in this process, which can be stopped and started again on the
// same data and address. Its data is in memory, which is faster.
type service struct {
	*servertest.Server
	t        testing.TB
	addr     string
	registry *prometheus.Registry // of the server that runs
}

func startService(t testing.TB, change ...func(*server.Config)) *service {
	t.Helper()
	s := &service{t: t, addr: virtual.Addr(t), registry: prometheus.NewRegistry()}
	cfg := server.Config{Listen: s.addr, Dir: testutil.MemoryDir(t), Registry: s.registry}
	for _, f := range change {
		f(&cfg)
	}
	s.Server = servertest.Start(t, cfg)
	if virtual.Active(t) { // in which a call that wrongly waits for an hour's lease would succeed
		limit := time.AfterFunc(30*time.Minute, func() { t.Error("the test has waited for half an hour") })
		t.Cleanup(func() { limit.Stop() })
	}
	return s
}

func (s *service) stop() { s.Shutdown(s.t) }

func (s *service) start() {
	s.registry = prometheus.NewRegistry()
	s.Config.Registry = s.registry
	s.Restart(s.t)
}

// counter is the value of one of the server's counters, by the end of its name.
func (s *service) counter(name string) (sum float64) {
	s.t.Helper()
	families, err := s.registry.Gather()
	if err != nil {
		s.t.Fatal(err)
	}
	for _, f := range families {
		if strings.HasSuffix(f.GetName(), name) {
			for _, m := range f.GetMetric() {
				sum += m.GetCounter().GetValue()
			}
		}
	}
	return sum
}

// testOptions returns a copy of o, which may be nil, with the test's network and clock as
// defaults. In real time the default OpenTimeout is long, because the machine may be busy.
func testOptions(t testing.TB, o *Options) *Options {
	options := *cmp.Or(o, &Options{})
	if !virtual.Active(t) {
		options.OpenTimeout = cmp.Or(options.OpenTimeout, testwait.Timeout)
		return &options
	}
	if options.Dialer == nil {
		options.Dialer = virtual.NetDialer(t)
	}
	if options.Clock == nil {
		options.Clock = virtual.Clock(t)
	}
	return &options
}

// newClient makes a client of addr that ends with the test.
func newClient(t testing.TB, addr string, o *Options) *Client {
	t.Helper()
	c, err := Dial(context.Background(), addr, testOptions(t, o))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := lockertest.Close(c); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	return c
}

// endpoints returns the members' addresses in the form that Dial takes.
func endpoints(members []*servertest.Server) string {
	var addrs []string
	for _, m := range members {
		addrs = append(addrs, m.Addr())
	}
	return strings.Join(addrs, ",")
}

// startMux connects to the endpoints until the test ends.
func startMux(t testing.TB, endpoints ...string) *mux.Mux {
	m := mux.New(mux.Config{Config: dial.Config{Endpoints: endpoints, Dial: virtual.NetDialer(t)}})
	m.Start()
	t.Cleanup(m.Close)
	return m
}

func openOne(t *testing.T, m *mux.Mux) *mux.Session {
	t.Helper()
	s, err := m.Open(t.Context(), driver.OpenRequest{TTL: 15 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func request(lock string, lane uint32, n uint64) driver.AcquireRequest {
	return driver.AcquireRequest{ID: driver.RequestID{Lane: lane, N: n}, Lock: lock}
}
