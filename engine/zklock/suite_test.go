//go:build integration

package zklock

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"holdfast/internal/driver"
	"holdfast/internal/testkit/drivertest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/zktest"
)

// shared is the ensemble of all tests that kill none of its servers.
var shared struct {
	once     sync.Once
	ensemble *zktest.Ensemble
	err      error
}

func TestMain(m *testing.M) {
	// These tests wait for time to pass far more than they compute.
	testutil.RunInParallel(8)
	code := m.Run()
	if shared.ensemble != nil {
		if err := shared.ensemble.Stop(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = 1
		}
	}
	if err := goleak.Find(); code == 0 && err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func ensemble(t testing.TB) *zktest.Ensemble {
	t.Helper()
	shared.once.Do(func() { shared.ensemble, shared.err = zktest.Start() })
	if shared.err != nil {
		t.Fatal(shared.err)
	}
	return shared.ensemble
}

// An operator looks at the nodes, and deletes some.
type operator struct {
	*session
	ctx context.Context
}

func newOperator(t testing.TB, z Ensemble) operator {
	t.Helper()
	e, err := newEngine(z)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	s, err := e.Open(ctx, driver.OpenRequest{TTL: 70 * time.Second, Label: "operator"})
	if err != nil {
		t.Fatal(err)
	}
	go func() { // a test may outlast the TTL
		for {
			select {
			case <-t.Context().Done():
				return
			case <-time.After(10 * time.Second):
				_, _ = s.Keepalive(t.Context()) // the servers may be down
			}
		}
	}()
	t.Cleanup(func() {
		if err := s.End(context.Background()); err != nil {
			t.Error(err)
		}
		if err := e.Close(); err != nil {
			t.Error(err)
		}
	})
	return operator{s.(*session), context.Background()}
}

func (o operator) delete(t testing.TB, node string) {
	t.Helper()
	_, err := o.link.do(o.ctx, opDelete, func(m message) message { return m.string(node).int(-1) })
	if err != nil && !errors.Is(err, codeNoNode) {
		t.Fatal(err)
	}
}

// world shows an ensemble to the suites.
type world struct {
	z  Ensemble
	op operator
}

func newWorld(t testing.TB) world { return worldOf(t, ensemble(t)) }

func worldOf(t testing.TB, e *zktest.Ensemble) world {
	z := Ensemble{Servers: e.Servers()}
	return world{z, newOperator(t, z)}
}

// line is [world.Driver] through proxies.
func (w world) line(t testing.TB) (driver.Driver, []*drivertest.Proxy) {
	var proxies []*drivertest.Proxy
	var z Ensemble
	for _, s := range w.z.Servers {
		p := drivertest.NewProxy(t, s)
		proxies, z.Servers = append(proxies, p), append(z.Servers, p.Addr())
	}
	return world{z: z}.Driver(t), proxies
}

// fragile is a world whose servers may be killed.
type fragile struct {
	world
	e *zktest.Ensemble
}

func (f fragile) StopOne(testing.TB) { f.e.Leader().Kill() }

func (f fragile) StopAll(testing.TB) {
	for _, s := range f.e.All {
		s.Kill()
	}
}

func (f fragile) StartAll(t testing.TB) {
	if err := f.e.Run(); err != nil {
		t.Fatal(err)
	}
}

func (w world) Driver(t testing.TB) driver.Fenced {
	t.Helper()
	e, err := Engine(w.z)
	if err != nil {
		t.Fatal(err)
	}
	return e
}

func (w world) Waiters(t testing.TB, lock string) int {
	t.Helper()
	return max(w.nodes(t, lock)-1, 0)
}

// nodes is how many requests hold a lock or wait for it.
func (w world) nodes(t testing.TB, lock string) int {
	t.Helper()
	if _, err := w.op.Keepalive(w.op.ctx); err != nil { // so that its server has caught up
		t.Fatal(err)
	}
	queue, err := w.op.queue(w.op.ctx, w.op.e.folderOf(lock), false)
	if err != nil {
		t.Fatal(err)
	}
	return len(queue)
}

// Expel does what docs tell an operator to do: delete the session's node.
func (w world) Expel(t testing.TB, label string) {
	t.Helper()
	folder, found := w.op.e.root+"/sessions", 0
	names, err := w.op.children(w.op.ctx, folder, false)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		text, err := w.op.read(w.op.ctx, folder+"/"+name)
		var who about
		if err == nil && json.Unmarshal(text, &who) == nil && who.Label == label {
			found++
			w.op.delete(t, folder+"/"+name)
		}
	}
	if found == 0 {
		t.Fatalf("no session has the label %q", label)
	}
}

// timing leaves room for a machine that does much else.
var timing = drivertest.Timing{TTL: 3 * time.Second, Slack: 3 * time.Second}

func TestFenced(t *testing.T) {
	t.Parallel()
	drivertest.Fenced(t, timing, func(t testing.TB) drivertest.World { return newWorld(t) })
}

// plainWorld shows an ensemble as a lock system without tokens.
type plainWorld struct{ world }

func (w plainWorld) Driver(t testing.TB) driver.Driver { return w.world.Driver(t) }

func TestEfficiency(t *testing.T) {
	t.Parallel()
	drivertest.Efficiency(t, timing, func(t testing.TB) drivertest.BasicWorld { return plainWorld{newWorld(t)} })
}

var claims = drivertest.Claims{
	Engine: "zklock", RunsOn: "Apache ZooKeeper (tested: 3.8.0, 3.9.3)", Queue: true, FreeTTLs: 5. / 3, FreePlus: 3 * time.Second,
	Failover: "locks are kept; dead holders' leases restart",
}

func TestCapabilities(t *testing.T) {
	t.Parallel()
	drivertest.Capabilities(t, timing, claims, func(t testing.TB) drivertest.Line { return newWorld(t).line })
}
