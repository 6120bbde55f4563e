//go:build integration

package redislock_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"holdfast"
	"holdfast/engine/internal/majoritytest"
	"holdfast/engine/redislock"
	"holdfast/internal/engine/majority"
	"holdfast/internal/harness/port"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/redistest"
	"holdfast/internal/testkit/testwait"
)

// lockOn returns the name of a lock on a shard.
func lockOn(c *redistest.Cluster, shard int) string {
	for i := 0; ; i++ {
		if name := fmt.Sprint("single", i); c.Shard(majority.DefaultPrefix+name) == shard {
			return name
		}
	}
}

func keyOf(h *holdfast.Hold) string { return majority.DefaultPrefix + h.Lock() }

func holdMany(t *testing.T, l *holdfast.EfficiencyLocker, n int) (holds []*holdfast.Hold) {
	forms := []string{"lock%d", "{%d}", "{}%d", "a{%d", "a}%d"}
	for i := range n {
		holds = append(holds, must(l.Acquire(t.Context(), fmt.Sprintf(forms[i%len(forms)], i)))(t))
	}
	return holds
}

func TestLocksOutlastSlotMigration(t *testing.T) {
	t.Parallel()
	c := redistest.System.StartCluster(t, 3)
	c.Must("ACL SETUSER least on >pw ~holdfast:* +cluster|slots +asking " + leastRights)
	l := setup{addr: c.Nodes[0].Addr, user: "least"}.locker(t, long)
	rival := setup{addr: c.Nodes[0].Addr, clusterClient: true}
	tries, observer := rival.locker(t, long), rival.client(t)
	holds := holdMany(t, l, 300)
	steps := []func(from, to *redistest.Server, setSlot, key string){
		func(from, to *redistest.Server, setSlot, _ string) {
			to.Must(setSlot + " IMPORTING " + from.Must("CLUSTER MYID"))
			from.Must(setSlot + " MIGRATING " + to.Must("CLUSTER MYID"))
		},
		func(from, to *redistest.Server, _, key string) {
			from.Must("MIGRATE " + to.HostAndPort() + " " + key + " 0 60000")
		},
		func(from, to *redistest.Server, setSlot, _ string) {
			to.Must(setSlot + " NODE " + to.Must("CLUSTER MYID"))
			from.Must(setSlot + " NODE " + to.Must("CLUSTER MYID"))
		},
	}
	for i, step := range steps {
		for _, h := range holds {
			if shard := c.Shard(keyOf(h)); shard != 2 {
				step(c.Nodes[shard], c.Nodes[2], fmt.Sprint("CLUSTER SETSLOT ", c.Slot(keyOf(h))), keyOf(h))
			}
		}
		for _, h := range holds {
			check(t, observer.Expire(t.Context(), keyOf(h), long/2).Err())
		}
		awaitRenewals(t, l)
		for j, h := range holds {
			_, err := tries.TryAcquire(t.Context(), h.Lock())
			life := observer.TTL(t.Context(), keyOf(h)).Val()
			if h.Err() != nil || life <= long/2 || !errors.Is(err, holdfast.ErrBusy) {
				t.Fatalf("after step %d, %q lives for %v: %v; a rival got %v", i, h.Lock(), life, h.Err(), err)
			}
			if j < 20 {
				check(t, h.Release(t.Context()))
				holds[j] = must(l.TryAcquire(t.Context(), h.Lock()))(t)
			}
		}
	}
	check(t, lockertest.Close(l))
	if left := c.Nodes[2].Must("DBSIZE"); left != ":0" {
		t.Errorf("%s keys are left", left)
	}
}

func TestFailedShardEndsOnlyItsLocks(t *testing.T) {
	t.Parallel()
	for fault, inject := range map[string]func(*redistest.Server){"killed": (*redistest.Server).Stop, "frozen": (*redistest.Server).Freeze} {
		for _, client := range []string{"plain", "cluster", "proxy"} {
			t.Run(fault+"-"+client, func(t *testing.T) {
				t.Parallel()
				c := redistest.System.StartCluster(t, 3)
				s := setup{addr: c.Nodes[1].Addr, clusterClient: client == "cluster"}
				if client == "proxy" {
					s.addr = startClusterProxy(t, c)
				}
				testFailedShard(t, c, s, inject)
			})
		}
	}
}

func testFailedShard(t *testing.T, c *redistest.Cluster, s setup, inject func(*redistest.Server)) {
	const ttl = 20 * time.Second
	l := s.locker(t, ttl)
	byShard := map[int][]*holdfast.Hold{}
	for _, h := range holdMany(t, l, 90) {
		shard := c.Shard(keyOf(h))
		byShard[shard] = append(byShard[shard], h)
	}
	inject(c.Nodes[1])
	failed := time.Now()
	for _, h := range byShard[1] {
		testwait.Until(t, "the loss", func() bool {
			elapsed := time.Since(failed)
			if left := h.Deadline(); left > 0 && elapsed+left > ttl-ttl/10 {
				t.Fatalf("%v after the fault, %q is trusted for another %v", elapsed, h.Lock(), left)
			}
			return h.Context().Err() != nil
		})
	}
	testwait.Until(t, "the end of the old leases", func() bool { return time.Since(failed) > ttl })
	awaitRenewals(t, l)
	for _, h := range append(byShard[0], byShard[2]...) {
		check(t, h.Err())
		check(t, h.Release(t.Context()))
	}
	check(t, l.Run(t.Context(), lockOn(c, 2), nothing))
}

// The client knows only the address of the primary that fails.
func TestLockSurvivesClusterFailover(t *testing.T) {
	t.Parallel()
	c := redistest.System.StartCluster(t, 3)
	replica, name := c.AddReplica(c.Nodes[0]), lockOn(c, 0)
	l := setup{addr: c.Nodes[0].Addr}.locker(t, time.Minute, redislock.Replicas(1))
	check(t, setup{addr: replica.Addr}.locker(t, time.Minute, redislock.Replicas(1)).Run(t.Context(), name, nothing))
	h := must(l.Acquire(t.Context(), name))(t)
	c.Nodes[0].Stop()
	replica.Must("CLUSTER FAILOVER TAKEOVER")
	awaitRenewals(t, l)
	testwait.Until(t, "a renewal", func() bool { return h.State() == holdfast.StateHeld })
	check(t, h.Release(t.Context()))
	if left := replica.Must("DBSIZE"); left != ":0" {
		t.Errorf("%s keys are left", left)
	}
}

// PUBSUB NUMSUB counts only the subscribers of one node.
func TestHolderLearnsOfWaitersOnEachShard(t *testing.T) {
	t.Parallel()
	c := redistest.System.StartCluster(t, 3)
	for _, clusterClient := range []bool{false, true} {
		s := setup{addr: c.Nodes[0].Addr, clusterClient: clusterClient}
		holder, waiter := s.locker(t, long), s.locker(t, long)
		for shard := range c.Nodes {
			h := must(holder.Acquire(t.Context(), lockOn(c, shard)))(t)
			got := startWaiter(t, waiter, h.Lock())
			testwait.Until(t, "contention", func() bool { return len(h.Contended()) > 0 })
			check(t, h.Release(t.Context()))
			majoritytest.Granted(t, got)
		}
	}
}

func TestOtherNodesGetTheCallersLogin(t *testing.T) {
	t.Parallel()
	c := redistest.System.StartCluster(t, 3)
	name := lockOn(c, 2)
	c.Must("ACL SETUSER app on >pw ~* +@all")
	c.Must("ACL SETUSER default off")
	for _, o := range []*redis.Options{
		{CredentialsProvider: func() (string, string) { return "app", "pw" }},
		{CredentialsProviderContext: func(context.Context) (string, string, error) { return "app", "pw", nil }},
		{OnConnect: func(ctx context.Context, conn *redis.Conn) error { return conn.AuthACL(ctx, "app", "pw").Err() }},
	} {
		o.Addr = c.Nodes[0].Addr
		client := redis.NewClient(o)
		t.Cleanup(func() { client.Close() })
		check(t, locker(t, client, long).Run(t.Context(), name, nothing))
	}
}

// Behind a forwarded port, the address that a node announces is of no use.
func TestOneShardNeedsOnlyTheGivenAddress(t *testing.T) {
	t.Parallel()
	c := redistest.System.StartClusterWith(t, 1, func() []string {
		_, unused, _ := strings.Cut(port.For(t), ":")
		return []string{"--cluster-announce-port", unused}
	})
	c.Must("ACL SETUSER least on >pw ~* " + leastRights)
	for _, user := range []string{"", "least"} {
		holdRenewAndClose(t, setup{addr: c.Nodes[0].Addr, user: user}, c.Nodes...)
	}
}

func holdRenewAndClose(t *testing.T, s setup, servers ...*redistest.Server) {
	l := s.locker(t, long)
	holds := holdMany(t, l, 20)
	awaitRenewals(t, l)
	for _, h := range holds {
		if h.State() != holdfast.StateHeld {
			t.Fatalf("%q is %v: %v", h.Lock(), h.State(), h.Err())
		}
	}
	check(t, lockertest.Close(l))
	for _, server := range servers {
		if left := server.Must("DBSIZE"); left != ":0" {
			t.Errorf("%s keys are left", left)
		}
	}
}
