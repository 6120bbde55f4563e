package main

import (
	"cmp"
	"context"
	"slices"
	"syscall"
	"time"

	"holdfast/bench/internal/report"
	"holdfast/bench/internal/systems"
	"holdfast/bench/internal/testbed"
	"holdfast/internal/harness/localcluster"
)

// A system is a server and a way to connect to it.
type system struct {
	name   string
	server localcluster.Server // comparable: equal servers share a cluster
	dial   systems.Dialer
	pprof  string        // the flag that makes the server serve CPU profiles, if it has one
	warmup time.Duration // extra load before the first round on a new cluster
}

// named returns the system under another name, for a second way to use the same servers.
func (s system) named(name string) system {
	s.name = name
	return s
}

// A measureFunc measures one round of one system.
type measureFunc func(ctx context.Context, t *trial) (report.Round, error)

// A workload is one row of the results.
type workload struct {
	name, title, unit string
	target            report.Target
	systems           []system
	cluster           testbed.Config // of three nodes unless Size is set
	fresh             bool           // run a single round, on a cluster of its own
	measure           measureFunc
	order             int // set by plan

	// A workload with a group runs only when it or its group is named, and shares no cluster.
	group     string
	rounds    int                                 // replaces the -rounds flag, unless 0
	extraTime time.Duration                       // added to the time limit of a round
	prepare   func(context.Context, *trial) error // if set, called once for each new cluster
}

// selectedBy reports whether a value of the -workloads flag selects w.
func (w workload) selectedBy(list string) bool {
	if list == "" {
		return w.group == ""
	}
	return selected(list, w.name) || selected(list, cmp.Or(w.group, w.name))
}

func (w workload) systemNames() (names []string) {
	for _, s := range w.systems {
		names = append(names, s.name)
	}
	return names
}

// sharedClients is the number of clients that workers share unless stated.
const sharedClients = 4

// workloads returns all workloads in the order in which they run.
func workloads(s settings) []workload {
	var (
		holdfast   = system{name: report.Holdfast, server: systems.Holdfast{Binary: s.holdfast}, dial: systems.DialHoldfast, pprof: "--pprof"}
		etcdAPI    = system{name: report.Holdfast, server: systems.Holdfast{Binary: s.holdfast, EtcdAPI: true}, dial: systems.DialEtcdAPI, pprof: "--pprof"}
		etcd       = system{name: report.Etcd, server: systems.Etcd{Binary: s.etcd}, dial: systems.DialEtcd, pprof: "--enable-pprof"}
		etcdLeader = system{name: report.EtcdLeader, server: etcd.server, dial: systems.DialEtcdLeader, pprof: "--enable-pprof"}
		redis      = system{name: report.Redis, server: systems.Redis{}, dial: systems.DialRedis}
		// The JVM needs time to compile the hot paths.
		zookeeper = system{name: report.ZooKeeper, server: systems.ZooKeeper{ClassPath: s.zookeeper}, dial: systems.DialZooKeeper, warmup: 10 * s.duration}

		withEtcd   = []system{holdfast, etcd}
		withLeader = []system{holdfast, etcd, etcdLeader}
		replicated = []system{holdfast, etcd, etcdLeader, zookeeper}
		sameClient = []system{etcdAPI, etcd}
		ratioOnly  = report.Target{Peer: report.Etcd}
	)
	atLeast := func(ratio float64) report.Target { return report.Target{Peer: report.Etcd, Min: ratio} }
	atMost := func(ratio float64) report.Target { return report.Target{Peer: report.Etcd, Max: ratio} }
	const rate = report.PairsPerSecond
	standard := []workload{
		{name: "pairs-512", title: "512 workers", unit: rate, target: atLeast(12),
			systems: replicated, measure: throughput(512, sharedClients)},
		{name: "pairs-128", title: "128 workers", unit: rate, target: atLeast(8),
			systems: replicated, measure: throughput(128, sharedClients)},
		{name: "clients-512", title: "512 workers, a client each", unit: rate, target: atLeast(7),
			systems: withLeader, measure: throughput(512, 512)},
		{name: "latency", title: "One worker, acquire p50", unit: "ms", target: atMost(0.36),
			systems: replicated, measure: p50Latency(throughput(1, 1))},
		{name: "handoff", title: "128 waiters, hand-off p50", unit: "ms", target: atMost(1.0 / 6),
			systems: replicated, measure: p50Latency(handOff(128))},
		{name: "open-loop", title: "Open loop, 1,000 pairs/s, 32 clients, server CPU per pair", unit: "µs", target: atMost(0.55),
			systems: withLeader, measure: openLoop(1000, 32)},
		{name: "one-node", title: "One node, 512 workers", unit: rate, target: report.Target{Peer: report.Redis, Min: 1},
			systems: []system{holdfast, redis}, cluster: testbed.Config{Size: 1}, measure: throughput(512, sharedClients)},
		{name: "tls", title: "Mutual TLS, 512 workers", unit: rate, target: ratioOnly,
			systems: withEtcd, cluster: testbed.Config{TLS: true}, measure: throughput(512, sharedClients)},
		{name: "delay-2ms", title: "2 ms round trip, 128 workers", unit: rate, target: ratioOnly,
			systems: withLeader, cluster: testbed.Config{RoundTrip: 2 * time.Millisecond}, measure: throughput(128, sharedClients)},
		{name: "delay-20ms", title: "20 ms round trip, 128 workers", unit: rate, target: ratioOnly,
			systems: withLeader, cluster: testbed.Config{RoundTrip: 20 * time.Millisecond}, measure: throughput(128, sharedClients)},
		{name: "etcd-api-512", title: "etcd client, 512 workers", unit: rate, target: atLeast(1.5),
			systems: sameClient, measure: throughput(512, sharedClients)},
		{name: "etcd-api-128", title: "etcd client, 128 workers", unit: rate, target: atLeast(1.5),
			systems: sameClient, measure: throughput(128, sharedClients)},
		{name: "kill", title: "Gap after kill -9 of the leader", unit: "ms", target: atMost(0.25),
			systems: withEtcd, measure: outage(syscall.SIGKILL)},
		{name: "freeze", title: "Gap after the leader freezes", unit: "ms", target: atMost(0.8),
			systems: withEtcd, measure: outage(syscall.SIGSTOP)},
		// An etcd follower forwards keepalives one by one, which can be too slow for this many.
		{name: "idle", title: report.Number(float64(s.sessions)) + " idle sessions, server CPU", unit: "% of a core", target: report.Target{Peer: report.EtcdLeader, Max: 1},
			systems: []system{holdfast, etcdLeader}, fresh: true, measure: idleServers},
		{name: "idle-client", title: report.Number(float64(s.sessions)) + " idle sessions, client CPU", unit: "% of a core", target: report.Target{Peer: report.EtcdLeader, Max: 2},
			systems: []system{holdfast, etcdLeader}, fresh: true, measure: idleClient},
		{name: "etcd-api-memory", title: "Memory with " + report.Number(float64(s.keys)) + " etcd keys", unit: "MB", target: atMost(1),
			systems: sameClient, fresh: true, measure: keyMemory},
		setWorkload(holdfast),
	}
	return slices.Concat(withBaseline(standard, s.baseline), accessWorkloads(holdfast), relayWorkloads(s, holdfast), shardWorkloads(s, holdfast),
		overloadWorkloads(s, holdfast), []workload{outputWorkload(s, holdfast), alertsWorkload(s, holdfast)})
}

// withBaseline adds another binary's servers to each workload, with the client of its first system.
func withBaseline(list []workload, binary string) []workload {
	for i, w := range list {
		baseline := w.systems[0].named("baseline")
		if server, ok := baseline.server.(systems.Holdfast); ok && binary != "" {
			server.Binary = binary
			baseline.server = server
			list[i].systems = append(slices.Clone(w.systems), baseline)
		}
	}
	return list
}
