//go:build integration

package shard_test

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/server"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/servertest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
	"holdfast/internal/testkit/virtual"
	"holdfast/shard"
)

const group = "orders"

func TestMain(m *testing.M) {
	if os.Getenv(envResource) != "" {
		os.Exit(workerProcess())
	}
	goleak.VerifyTestMain(m)
}

type workFunc = func(context.Context, int, *holdfast.Grant) error

// A fixture is a server and a record of the shard functions that its workers run.
type fixture struct {
	*testing.T
	addr  string
	count int
	// With the default of an hour, no shard is ever adopted: only the plan moves them.
	ttl   time.Duration
	admin *cluster.Client

	mu      sync.Mutex
	running map[int]string // the worker's name, by shard
	starts  int
}

func newFixture(t *testing.T, count int) *fixture {
	f := &fixture{T: t, count: count, ttl: time.Hour, running: map[int]string{}}
	f.addr = servertest.Start(t, server.Config{Dir: testutil.MemoryDir(t)}).Addr()
	f.admin = f.dial("")
	return f
}

func (f *fixture) dial(token string) *cluster.Client {
	c := testutil.Must(cluster.Dial(f.Context(), f.addr, &cluster.Options{TTL: f.ttl, AuthToken: token, Dialer: virtual.NetDialer(f.T), Clock: virtual.Clock(f.T)}))(f)
	f.Cleanup(func() { _ = lockertest.Close(c) })
	return c
}

// A testWorker describes a worker. Zero fields select the fixture's defaults.
type testWorker struct {
	name   string
	count  int
	client *cluster.Client
	opts   shard.Options
	work   workFunc

	*shard.Group
	cancel   context.CancelCauseFunc
	done     chan struct{}
	err      error
	panicked any
}

func untilCancelled(ctx context.Context, _ int, _ *holdfast.Grant) error {
	<-ctx.Done()
	return nil
}

// start runs a worker until the test ends. The test fails if two functions run one shard.
func (f *fixture) start(w testWorker) *testWorker {
	if w.client == nil {
		w.client = f.dial("")
	}
	if w.work == nil {
		w.work = untilCancelled
	}
	w.opts.Value = []byte(w.name)
	w.Group = testutil.Must(shard.New(w.client, group, cmp.Or(w.count, f.count), &w.opts))(f)
	ctx, cancel := context.WithCancelCause(context.Background())
	w.cancel, w.done = cancel, make(chan struct{})
	go func() {
		defer close(w.done)
		defer func() { w.panicked = recover() }()
		w.err = w.Run(ctx, func(ctx context.Context, index int, grant *holdfast.Grant) error {
			defer f.enter(w.name, index)()
			return w.work(ctx, index, grant)
		})
	}()
	f.Cleanup(func() { cancel(nil); <-w.done })
	return &w
}

func (f *fixture) enter(name string, index int) (leave func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if other := f.running[index]; other != "" {
		f.Errorf("%s started shard %d while %s was running it", name, index, other)
	}
	f.running[index] = name
	f.starts++
	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.running, index)
	}
}

func (f *fixture) state() (running map[int]string, starts int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.running), f.starts
}

// balanced reports whether exactly the named workers run all shards, in near-equal parts.
func balanced(running map[int]string, count int, names []string) bool {
	loads := make([]int, len(names))
	for _, name := range running {
		i := slices.Index(names, name)
		if i < 0 {
			return false
		}
		loads[i]++
	}
	return len(running) == count && slices.Max(loads)-slices.Min(loads) <= 1
}

// awaitBalance returns the number of functions that have been started so far.
func (f *fixture) awaitBalance(names ...string) (starts int) {
	f.Helper()
	testwait.Until(f, fmt.Sprint("balance among ", names), func() bool {
		var running map[int]string
		running, starts = f.state()
		return balanced(running, f.count, names)
	})
	return starts
}

func (f *fixture) result(w *testWorker) error {
	f.Helper()
	receive(f.T, w.done)
	return w.err
}

func receive[V any](t *testing.T, c <-chan V) (v V) {
	t.Helper()
	select {
	case v = <-c:
	case <-time.After(testwait.Timeout):
		t.Fatal("timed out")
	}
	return v
}

func (f *fixture) revoke(lock string) {
	f.Helper()
	holder := testutil.Must(f.admin.Get(f.Context(), lock, cluster.GetOptions{}))(f).Holders[0]
	testutil.Must(f.admin.Revoke(f.Context(), lock, holder.Grant, cluster.RevokeOptions{By: "test"}))(f)
}

func (f *fixture) expectNothingHeld() {
	f.Helper()
	for lock, err := range f.admin.List(f.Context(), "", cluster.ListOptions{}) {
		f.Errorf("left behind: %+v, %v", lock, err)
	}
}
