//go:build integration

package etcdlock

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/goleak"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"holdfast/internal/driver"
	"holdfast/internal/testkit/drivertest"
	"holdfast/internal/testkit/etcdtest"
	"holdfast/internal/testkit/testutil"
)

// testPrefix is where the tests' locks are.
const testPrefix = "holdfast/"

// shared is the cluster of the tests that leave its members alone.
var shared *world

func TestMain(m *testing.M) {
	code, err := run(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = max(code, 1)
	}
	os.Exit(code)
}

func run(m *testing.M) (code int, err error) {
	// These tests wait for time to pass far more than they compute.
	testutil.RunInParallel(4)
	dir, err := os.MkdirTemp("", "etcdlock-")
	if err != nil {
		return 1, err
	}
	defer os.RemoveAll(dir)
	if shared, err = start(dir); err != nil {
		return 1, err
	}
	code = m.Run()
	shared.stop()
	return code, goleak.Find()
}

// world shows a cluster to the suites.
type world struct {
	cluster *etcdtest.Cluster
	client  *clientv3.Client
}

func start(dir string, flags ...string) (*world, error) {
	c, err := startCluster(dir, flags...)
	if err != nil {
		return nil, err
	}
	client, err := connect(c.Endpoints())
	if err != nil {
		c.Stop()
		return nil, err
	}
	return &world{c, client}, nil
}

func (w *world) stop() {
	_ = w.client.Close()
	w.cluster.Stop()
}

// newWorld has a cluster of its own.
func newWorld(t testing.TB, flags ...string) *world {
	w, err := start(t.TempDir(), flags...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.stop)
	return w
}

// connect makes a client as the documentation of New asks for it.
func connect(endpoints []string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{
		Endpoints: endpoints, DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 5 * time.Second, Logger: zap.NewNop(),
		// A static window stops the bandwidth pings, which a proxy would count as requests.
		DialOptions: []grpc.DialOption{grpc.WithStaticConnWindowSize(1 << 20), grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second}, MinConnectTimeout: 5 * time.Second,
		})},
	})
}

// dial is connect for one test.
func dial(t testing.TB, endpoints []string) *clientv3.Client {
	t.Helper()
	c, err := connect(endpoints)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// Driver returns one on a client of its own.
func (w *world) Driver(t testing.TB) driver.Fenced {
	t.Helper()
	d, err := newDriver(dial(t, w.cluster.Endpoints()), testPrefix)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// keys lists what is below a prefix, the oldest first.
func (w *world) keys(t testing.TB, prefix string) []*mvccpb.KeyValue {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	r, err := w.client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithSort(clientv3.SortByCreateRevision, clientv3.SortAscend))
	if err != nil {
		t.Error(err)
		return nil
	}
	return r.Kvs
}

// requests lists the keys in a lock's queue, the holder's first.
func (w *world) requests(t testing.TB, lock string) []*mvccpb.KeyValue {
	return w.keys(t, (&engine{prefix: testPrefix}).queue(lock))
}

// Waiters is asked again and again, so it has etcd count.
func (w *world) Waiters(t testing.TB, lock string) int {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	r, err := w.client.Get(ctx, (&engine{prefix: testPrefix}).queue(lock), clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err != nil {
		t.Error(err)
		return 0
	}
	return max(0, int(r.Count)-1)
}

func (w *world) Expel(t testing.TB, label string) {
	for _, kv := range w.keys(t, testPrefix+"lock/") {
		var who about
		if err := json.Unmarshal(kv.Value, &who); err != nil {
			t.Error(err)
		}
		if who.Label == label {
			if _, err := w.client.Revoke(context.Background(), clientv3.LeaseID(kv.Lease)); err != nil {
				t.Error(err)
			}
		}
	}
}

func (w *world) StopAll(testing.TB)    { w.cluster.KillAll() }
func (w *world) StopOne(t testing.TB)  { w.cluster.Kill(w.cluster.Leader(t)) }
func (w *world) StartAll(t testing.TB) { w.cluster.Restart(t) }

// line is [world.Driver] through proxies.
func (w *world) line(t testing.TB) (driver.Driver, []*drivertest.Proxy) {
	var proxies []*drivertest.Proxy
	var endpoints []string
	for _, e := range w.cluster.Endpoints() {
		p := drivertest.NewProxy(t, e)
		proxies, endpoints = append(proxies, p), append(endpoints, p.Addr())
	}
	d, err := newDriver(dial(t, endpoints), testPrefix)
	if err != nil {
		t.Fatal(err)
	}
	return d, proxies
}

// plainWorld is the same without tokens.
type plainWorld struct{ *world }

func (w plainWorld) Driver(t testing.TB) driver.Driver { return w.world.Driver(t) }
