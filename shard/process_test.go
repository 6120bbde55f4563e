//go:build integration

package shard_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/fence"
	"holdfast/gate/memgate"
	"holdfast/internal/harness/localcluster"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testchild"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
	"holdfast/shard"
)

const (
	envResource = "HOLDFAST_TEST_SHARD_RESOURCE"
	envServers  = "HOLDFAST_TEST_SHARD_SERVERS"
	envName     = "HOLDFAST_TEST_SHARD_NAME"

	processShards = 64
	// victim is the name of the workers that are killed or paused. Only their TTL is short.
	victim = "victim"
)

// remoteGate is a worker's side of a shard at the test's resource.
type remoteGate int

func (g remoteGate) send(operation string, token fence.Token) error {
	response, err := http.PostForm(os.Getenv(envResource), url.Values{
		"operation": {operation}, "shard": {strconv.Itoa(int(g))}, "token": {token.String()}, "worker": {os.Getenv(envName)},
	})
	if err != nil {
		return err
	}
	if response.Body.Close(); response.StatusCode != http.StatusOK {
		return errors.New(response.Status)
	}
	return nil
}

func (g remoteGate) Arm(_ context.Context, token fence.Token) error { return g.send("arm", token) }

// workerProcess runs a worker until SIGTERM. Its functions write once more after they are
// cancelled, as a careless program would even after a loss.
func workerProcess() int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	o := &cluster.Options{OpenTimeout: time.Minute}
	if os.Getenv(envName) == victim {
		o.TTL = 4 * time.Second
	}
	client, err := cluster.Dial(ctx, os.Getenv(envServers), o)
	if err != nil {
		panic(err)
	}
	defer client.Close(ctx)
	g, err := shard.New(client, group, processShards, &shard.Options{Gate: func(index int) holdfast.Gate { return remoteGate(index) }})
	if err != nil {
		panic(err)
	}
	err = g.Run(ctx, func(ctx context.Context, index int, grant *holdfast.Grant) error {
		gate, token := remoteGate(index), grant.Token()
		err := errors.Join(gate.send("start", token), gate.send("write", token))
		<-ctx.Done()
		return errors.Join(err, gate.send("write", token), gate.send("stop", token))
	})
	if ctx.Err() == nil {
		panic(err)
	}
	return 0
}

// A resource has a gate for each shard, and checks what the workers report.
type resource struct {
	t     *testing.T
	gates []*memgate.Gate

	mu      sync.Mutex
	running map[int]string
	newest  map[int]uint64 // the highest token that started each shard
	refused int
}

func (r *resource) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	token, err := fence.ParseToken(req.FormValue("token"))
	if err != nil {
		return // the worker was killed while it was sending
	}
	index, _ := strconv.Atoi(req.FormValue("shard"))
	worker := req.FormValue("worker")
	r.mu.Lock()
	defer r.mu.Unlock()
	switch operation := req.FormValue("operation"); {
	case operation == "arm":
		err = r.gates[index].Arm(req.Context(), token)
	case operation == "start" && token.Number > r.newest[index]:
		if other := r.running[index]; other != "" && other != victim {
			r.t.Errorf("%s started shard %d while %s was running it", worker, index, other)
		}
		r.running[index], r.newest[index] = worker, token.Number
	case operation == "stop" && token.Number == r.newest[index]:
		delete(r.running, index)
	case operation == "write":
		err = r.gates[index].Do(req.Context(), token, func() error {
			if token.Number < r.newest[index] {
				r.t.Errorf("a stale write of %s landed on shard %d", worker, index)
			}
			return nil
		})
		if errors.Is(err, fence.ErrRefused) {
			r.refused++
		}
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
	}
}

func (r *resource) await(what string, cond func() bool) {
	r.t.Helper()
	testwait.Until(r.t, what, func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return cond()
	})
}

func (r *resource) awaitBalance(names ...string) {
	r.t.Helper()
	r.await(fmt.Sprint("balance among ", names), func() bool { return balanced(r.running, processShards, names) })
}

func TestProcessesSurviveFaults(t *testing.T) {
	t.Parallel()
	servers := testutil.Must(localcluster.Start(t.Context(), localcluster.Config{
		Size: 3, Dir: testutil.MemoryDir(t), Command: []string{testbin.Holdfast(t), "serve"},
	}))(t)
	t.Cleanup(servers.Close)
	r := &resource{t: t, running: map[int]string{}, newest: map[int]uint64{}}
	for index := range processShards {
		config := memgate.Config{Lock: shard.Lock(group, processShards, index), Logger: slog.New(slog.DiscardHandler)}
		r.gates = append(r.gates, testutil.Must(memgate.New(config))(t))
	}
	web := httptest.NewServer(r)
	t.Cleanup(web.Close)
	start := func(name string) *testchild.Process {
		return testchild.Start(t, envResource+"="+web.URL, envServers+"="+servers.Endpoints(), envName+"="+name)
	}
	terminate := func(p *testchild.Process) {
		testutil.Check(t, p.Signal(syscall.SIGTERM))
		testutil.Check(t, p.Process.Wait())
	}

	a, b, v := start("a"), start("b"), start(victim)
	r.awaitBalance("a", "b", victim)
	v.Pause()
	r.awaitBalance("a", "b")
	v.Resume()
	r.await("the paused worker's writes to be refused", func() bool { return r.refused >= processShards/3 })
	r.awaitBalance("a", "b", victim)
	v.Kill()
	r.awaitBalance("a", "b")

	leader, _, err := servers.Leader(t.Context())
	testutil.Check(t, err)
	leader.Kill()
	start("c")
	r.awaitBalance("a", "b", "c")
	terminate(a)
	r.awaitBalance("b", "c")

	// An idle member holds a permit and never requests its share.
	for _, name := range []string{"d", "e"} {
		start(name)
	}
	r.awaitBalance("b", "c", "d", "e")
	idle := testutil.Must(cluster.Dial(t.Context(), servers.Endpoints(), &cluster.Options{TTL: time.Hour, OpenTimeout: time.Minute}))(t)
	defer lockertest.Close(idle)
	testutil.Must(idle.Acquire(t.Context(), group+"/members", cluster.AcquireOptions{Limit: processShards}, holdfast.UntilClose()))(t)
	terminate(b)
	r.await("the idle member's share to be adopted", func() bool {
		return len(r.running) == processShards && !slices.Contains(slices.Collect(maps.Values(r.running)), "b")
	})
}
