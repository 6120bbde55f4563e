//go:build integration

package redisgate_test

import (
	"net"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"holdfast/gate/redisgate"
	"holdfast/internal/harness/port"
	"holdfast/internal/testkit/redistest"
	"holdfast/internal/testkit/testwait"
)

// startCluster starts two nodes, the first of which has all slots.
func startCluster(t *testing.T) (whole *redis.ClusterClient, nodes [2]*redis.Client) {
	t.Helper()
	var buses [2]string
	for i := range nodes {
		// Redis would take a port 10,000 higher for its bus, which may not exist.
		_, buses[i], _ = net.SplitHostPort(port.For(t))
		nodes[i] = connect(t, redistest.Start(t, "--cluster-enabled", "yes", "--cluster-port", buses[i]).Addr, 0)
	}
	say(t, nodes[0], "CLUSTER", "ADDSLOTSRANGE", 0, 16383)
	host, port, err := net.SplitHostPort(nodes[1].Options().Addr)
	if err != nil {
		t.Fatal(err)
	}
	say(t, nodes[0], "CLUSTER", "MEET", host, port, buses[1])
	for _, node := range nodes {
		testwait.Until(t, "the nodes are one cluster", func() bool {
			info := node.ClusterInfo(t.Context()).Val()
			return strings.Contains(info, "cluster_state:ok") && strings.Contains(info, "cluster_known_nodes:2")
		})
	}
	whole = redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{nodes[0].Options().Addr}, ContextTimeoutEnabled: true})
	t.Cleanup(func() { whole.Close() })
	return whole, nodes
}

func say(t *testing.T, node *redis.Client, words ...any) {
	t.Helper()
	if err := node.Do(t.Context(), words...).Err(); err != nil {
		t.Fatalf("%v: %v", words, err)
	}
}

// In a cluster the guarded keys are where the gate's record is. A write that
// comes while they move to another node waits, and sees all of them or none.
func TestCluster(t *testing.T) {
	t.Parallel()
	whole, nodes := startCluster(t)
	from, to := nodes[0], nodes[1]
	g := open(t, whole)
	incr := redisgate.Command{"INCR", "{invoices}:n"}
	if err := do(t, g, 5, incr); err != nil {
		t.Fatal(err)
	}
	if err := do(t, g, 5, incr, redisgate.Command{"SET", "elsewhere", "x"}); err == nil || !strings.Contains(err.Error(), "CROSSSLOT") {
		t.Errorf("a key in another slot got %v; want it refused", err)
	}
	wantValue(t, whole, "{invoices}:n", "1")

	slot := from.ClusterKeySlot(t.Context(), "{invoices}").Val()
	before, after := from.ClusterMyID(t.Context()).Val(), to.ClusterMyID(t.Context()).Val()
	host, port, _ := net.SplitHostPort(to.Options().Addr)
	say(t, to, "CLUSTER", "SETSLOT", slot, "IMPORTING", before)
	say(t, from, "CLUSTER", "SETSLOT", slot, "MIGRATING", after)
	own := redisgate.DefaultKey("invoices")
	say(t, from, "MIGRATE", host, port, "", 0, 60000, "KEYS", own, own+":done")
	written := make(chan error, 1)
	go func() { written <- do(t, g, 5, incr) }()
	testwait.Until(t, "the write meets half of the keys", func() bool {
		for _, node := range nodes {
			if strings.Contains(node.Info(t.Context(), "errorstats").Val(), "errorstat_TRYAGAIN") {
				return true
			}
		}
		return false
	})
	say(t, from, "MIGRATE", host, port, "{invoices}:n", 0, 60000)
	for _, node := range []*redis.Client{to, from} {
		say(t, node, "CLUSTER", "SETSLOT", slot, "NODE", after)
	}
	if err := <-written; err != nil {
		t.Errorf("the write got %v", err)
	}
	wantValue(t, to, "{invoices}:n", "2")
}
