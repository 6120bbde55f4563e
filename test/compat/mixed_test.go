//go:build integration

package compat

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/fence"
	"holdfast/internal/harness/localcluster"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/etcdtest"
	"holdfast/internal/testkit/redistest"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testwait"
	"holdfast/internal/testkit/zktest"
)

func TestBesideTheReleases(t *testing.T) {
	current := testbin.Holdfast(t)
	t.Run("rolling upgrade", func(t *testing.T) {
		withLastRelease(t, func(t *testing.T, r release) { rollingUpgrade(t, r.binary(t), current) })
	})
	t.Run("upgrade with keys and a policy", func(t *testing.T) {
		withLastRelease(t, func(t *testing.T, r release) { upgradeWithKeys(t, r.binary(t), current) })
	})
	t.Run("founders of both releases", func(t *testing.T) {
		released := lastRelease().binary(t)
		foundTogether(t, current, released, current, current)
		foundTogether(t, current, released, released, current)
		foundTogether(t, current, released, released, released)
	})
	for name, start := range engines {
		t.Run(name, func(t *testing.T) {
			url := start(t)
			withLastRelease(t, func(t *testing.T, r release) { shareEngine(t, url, r.binary(t), current) })
		})
	}
}

// The records of etcd and ZooKeeper depend on the identity and the revisions of
// their cluster, so the release writes them during the test. PostgreSQL is absent,
// because 0.15.0 cannot share its engine with a later release.
var engines = map[string]func(t *testing.T) (url string){
	"etcd": func(t *testing.T) string {
		c := must(etcdtest.Start(t.TempDir()))(t)
		t.Cleanup(c.Stop)
		return "etcd://" + strings.Join(c.Endpoints(), ",")
	},
	"zookeeper": func(t *testing.T) string {
		e := must(zktest.Start())(t)
		t.Cleanup(func() { check(t, e.Stop()) })
		return "zk://" + strings.Join(e.Servers(), ",")
	},
	"redis": func(t *testing.T) string { return "redis://" + redistest.Start(t).Addr },
	"redlock": func(t *testing.T) string {
		return "redlock://" + redistest.Start(t).Addr + "," + redistest.Start(t).Addr + "," + redistest.Start(t).Addr
	},
}

// shareEngine has the two versions take turns on one lock: each finds the other's
// grant, and the tokens rise.
func shareEngine(t *testing.T, url, released, current string) {
	const script = `env -i "$0" run a --engine "$1" --no-wait -- /bin/true; echo "$? $HOLDFAST_TOKEN"`
	var last fence.Token
	for _, turn := range [][2]string{{released, current}, {current, released}, {released, current}} {
		out := strings.Fields(string(run(t, nil, turn[0], "run", "a", "--engine", url, "--", "sh", "-c", script, turn[1], url)))
		if out[0] != "75" {
			t.Errorf("the contender exited with %s, want 75", out[0])
		}
		if strings.HasPrefix(url, "red") {
			continue // no tokens
		}
		next := must(fence.ParseToken(out[1]))(t)
		if order, ok := next.Compare(last); !last.IsZero() && (!ok || order <= 0) {
			t.Errorf("token %s does not follow %s", next, last)
		}
		last = next
	}
}

// startMembers starts three members, and waits until they are ready.
func startMembers(t *testing.T, binary string, etcdAPI bool) *localcluster.Cluster {
	c := must(localcluster.Start(t.Context(), localcluster.Config{
		Size: 3, Dir: t.TempDir(), Command: []string{binary, "serve"}, Flags: []string{"--snapshot-every", "500"},
		EtcdAPI: etcdAPI, Timeout: testwait.Timeout,
	}))(t)
	t.Cleanup(c.Close)
	return c
}

// foundTogether founds a cluster of members with these programs. A run of the command must
// succeed from the moment that the first member is ready.
func foundTogether(t *testing.T, command string, members ...string) {
	c := must(localcluster.New(localcluster.Config{
		Size: len(members), Dir: t.TempDir(), Timeout: testwait.Timeout,
		Prepare: func(i int, n *localcluster.Node) error {
			n.Command = []string{members[i], "serve"}
			return nil
		},
	}))(t)
	defer c.Close()
	for _, n := range c.Nodes {
		check(t, n.Start())
	}
	must(c.Nodes[0].AwaitReady(t.Context(), 0))(t)
	run(t, nil, command, "run", "job", "--once-for", "monday", "--server", c.Endpoints(), "--", "true")
	for _, n := range c.Nodes {
		must(n.AwaitReady(t.Context(), 0))(t)
	}
	run(t, nil, command, "cluster", "status", "--hash", "--server", c.Endpoints())
}

// contend has four clients take one lock in a loop. progress waits for n more grants.
func contend(t *testing.T, dial func() *cluster.Client) (progress func(n uint64), stop func()) {
	var grants, last atomic.Uint64
	var workers sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	for range 4 {
		locker := dial().Locker()
		workers.Go(func() {
			for ctx.Err() == nil {
				err := locker.Run(ctx, "contended", func(_ context.Context, g *holdfast.Grant) error {
					grants.Add(1)
					if before := last.Swap(g.Token().Number); before >= g.Token().Number {
						return fmt.Errorf("token %s after number %d", g.Token(), before)
					}
					return nil
				})
				if err != nil && !errors.Is(err, context.Canceled) {
					t.Error(err)
					return
				}
			}
		})
	}
	progress = func(n uint64) {
		target := grants.Load() + n
		testwait.Until(t, "more grants", func() bool { return grants.Load() >= target })
	}
	return progress, func() { cancel(); workers.Wait() }
}

// rollingUpgrade replaces three members one by one under load, with a holder of each
// version. Every member leads in every mix of versions.
func rollingUpgrade(t *testing.T, released, current string) {
	ctx := t.Context()
	c := startMembers(t, released, false)
	members, servers := c.Nodes, c.Endpoints()
	dial := func() *cluster.Client {
		c := must(cluster.Dial(ctx, servers, &cluster.Options{TTL: 30 * time.Second, OpenTimeout: time.Minute}))(t)
		t.Cleanup(func() { _ = c.Close(context.Background()) })
		return c
	}
	operator := dial()
	grant := must(operator.Locker().Acquire(ctx, "current"))(t)
	holder := &proc.Program{StopSignal: syscall.SIGTERM, Args: []string{
		released, "run", "released", "--server", servers, "--ttl", "30s", "--", "sh", "-c", `echo "$HOLDFAST_TOKEN"; exec sleep 600`,
	}}
	check(t, holder.Start())
	defer holder.Stop()
	check(t, holder.Await("a token", func() bool { return strings.Contains(holder.Output(), "\n") }))
	progress, stop := contend(t, dial)
	defer stop()

	for _, m := range members {
		check(t, m.StopWith(syscall.SIGTERM))
		progress(250) // so that later members start from a snapshot of the release
		m.Command[0] = current
		check(t, m.Start())
		for _, leader := range members {
			check(t, m.Await("a leadership transfer", func() bool {
				_, err := operator.TransferLeadership(ctx, leader.Name, 0, "test")
				return err == nil
			}))
			progress(20)
		}
		run(t, nil, current, "cluster", "status", "--hash", "--server", servers)
	}
	for name, token := range map[string]string{"current": grant.Token().String(), "released": holder.Output()} {
		l := must(operator.Get(ctx, name, cluster.GetOptions{}))(t)
		if len(l.Holders) != 1 || !strings.Contains(token, l.Holders[0].Token.String()) {
			t.Errorf("lock %s has holders %+v, want %s", name, l.Holders, token)
		}
	}
	if grant.Cause() != nil || !holder.Running() {
		t.Errorf("a holder gave up: %v\n%s", grant.Cause(), holder.Output())
	}
	run(t, nil, released, "run", "afterwards", "--server", servers, "--", "true")
	run(t, nil, current, "backup", t.TempDir()+"/backup", "--server", servers)
}
