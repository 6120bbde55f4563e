package main

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/bench/internal/failover"
	"holdfast/bench/internal/load"
	"holdfast/bench/internal/report"
	"holdfast/bench/internal/systems"
	"holdfast/bench/internal/testbed"
)

// A trial is the environment of one round of one system.
type trial struct {
	settings
	system   string
	cluster  *testbed.Cluster
	dial     systems.Dialer
	warmup   time.Duration
	profiler *profiler
	// prefix gives each round new names. Otherwise etcd would scan the deleted
	// keys of earlier rounds.
	prefix string
}

func (t *trial) name(i int) string { return fmt.Sprintf("%s%06d", t.prefix, i) }

// runPairs connects, runs the loop and disconnects.
func (t *trial) runPairs(ctx context.Context, clients, sessions int, p load.Pairs) (report.Round, error) {
	pool, err := load.Open(ctx, t.cluster, t.dial, clients, sessions)
	if err != nil {
		return report.Round{}, err
	}
	defer pool.Close()
	p.Warmup, p.Duration, p.Servers = t.warmup, t.duration, t.cluster.PIDs()
	p.OnStart = func() { t.profiler.start(ctx, t.duration) }
	return p.Run(ctx, pool)
}

// throughput gives each worker its own lock, and each client one session.
func throughput(workers, clients int) measureFunc {
	return func(ctx context.Context, t *trial) (report.Round, error) {
		names := make([]string, workers)
		for i := range names {
			names[i] = t.name(i)
		}
		return t.runPairs(ctx, clients, clients, load.Pairs{Workers: workers, Name: func(worker, _ int) string { return names[worker] }})
	}
}

// openLoop offers pairs at a fixed mean rate, each on a new name, and measures the
// servers' CPU time per pair in microseconds.
func openLoop(rate float64, clients int) measureFunc {
	return func(ctx context.Context, t *trial) (report.Round, error) {
		pool, err := load.Open(ctx, t.cluster, t.dial, clients, clients)
		if err != nil {
			return report.Round{}, err
		}
		defer pool.Close()
		round, err := load.OpenLoop{
			Rate: rate, Name: t.name, Warmup: t.warmup, Duration: t.duration, Servers: t.cluster.PIDs(),
			OnStart: func() { t.profiler.start(ctx, t.duration) },
		}.Run(ctx, pool)
		round.Value = float64(round.ServerCPU) / float64(time.Microsecond)
		return round, err
	}
}

// handOff passes one lock along a queue. Each worker has its own session,
// because etcd's Mutex does not exclude users of the same session.
func handOff(waiters int) measureFunc {
	return func(ctx context.Context, t *trial) (report.Round, error) {
		name, workers := t.name(0), waiters+1
		return t.runPairs(ctx, sharedClients, workers, load.Pairs{Workers: workers, HandOff: true, Name: func(_, _ int) string { return name }})
	}
}

// p50Latency makes p50, in milliseconds, the value of a round.
func p50Latency(measure measureFunc) measureFunc {
	return func(ctx context.Context, t *trial) (report.Round, error) {
		round, err := measure(ctx, t)
		round.Value = round.P50.Seconds() * 1000
		return round, err
	}
}

// outage measures the longest time without a grant, in milliseconds, after the
// leader gets sig. Failed attempts are expected here and only counted.
func outage(sig syscall.Signal) measureFunc {
	return func(ctx context.Context, t *trial) (report.Round, error) {
		pool, err := load.Open(ctx, t.cluster, t.dial, 1, 1)
		if err != nil {
			return report.Round{}, err
		}
		probe := failover.Start(ctx, t.cluster, prefixed{pool, t.prefix}, 16, t.attempt)
		out, err := probe.Interrupt(ctx, sig, t.duration/2)
		retries := 0
		for _, n := range probe.Stop() {
			retries += n
		}
		return report.Round{
			Value: out.Gap.Seconds() * 1000,
			Note:  fmt.Sprintf("last round: new leader after %d ms, all served after %d ms, %d retries", out.Leader.Milliseconds(), out.All.Milliseconds(), retries),
		}, err
	}
}

// prefixed keeps a round clear of locks that an earlier failover left held.
type prefixed struct {
	*load.Pool
	prefix string
}

// Once implements [failover.Acquirer].
func (p prefixed) Once(ctx context.Context, name string, granted func()) error {
	return p.Pool.Once(ctx, p.prefix+name, granted)
}

// idleServers and idleClient measure the CPU use of one side of [idleSessions].
func idleServers(ctx context.Context, t *trial) (report.Round, error) {
	return idleSessions(ctx, t, false)
}

func idleClient(ctx context.Context, t *trial) (report.Round, error) {
	return idleSessions(ctx, t, true)
}

// idleSessions measures the CPU use of the servers or the client, in percent of a core,
// while sessions hold one lock each and only send keepalives. A lost lock fails the round.
func idleSessions(ctx context.Context, t *trial, ofClient bool) (round report.Round, err error) {
	pool, err := load.Open(ctx, t.cluster, t.dial, sharedClients, t.sessions)
	if err != nil {
		return round, err
	}
	defer pool.Close()
	locks := make([]systems.Lock, t.sessions)
	if err := load.Parallel(len(locks), func(i int) (err error) {
		locks[i], err = pool.Sessions[i].Acquire(ctx, t.name(i))
		return err
	}); err != nil {
		return round, err
	}
	if err := testbed.Wait(ctx, t.warmup); err != nil {
		return round, err
	}
	window := 5 * t.duration // by default, two of etcd's keepalive intervals and four of Holdfast's
	t.profiler.start(ctx, window)
	client, servers, err := load.CPU(t.cluster.PIDs(), func() error { return testbed.Wait(ctx, window) })
	if err != nil {
		return round, err
	}
	usage, err := testbed.ReadUsage(t.cluster.PIDs()...)
	if err != nil {
		return round, err
	}
	percent := func(cpu time.Duration) float64 { return 100 * cpu.Seconds() / window.Seconds() }
	if round.Value = percent(servers); ofClient {
		round.Value = percent(client)
	}
	round.Note = fmt.Sprintf("server CPU %.1f%%, client CPU %.1f%%, largest node %d MB", percent(servers), percent(client), usage.Resident/1e6)
	for _, lock := range locks {
		if err := lock.(systems.Renewed).Err(); err != nil {
			return round, fmt.Errorf("an idle session lost its lock: %w", err)
		}
	}
	return round, nil
}

// keyMemory measures the resident megabytes of the largest node after writing
// keys with 64-byte values through etcd's API, one key per request.
func keyMemory(ctx context.Context, t *trial) (round report.Round, err error) {
	pool, err := load.Open(ctx, t.cluster, t.dial, 1, 0)
	if err != nil {
		return round, err
	}
	defer pool.Close()
	kv, value := pool.Clients[0].(systems.EtcdClient), strings.Repeat("v", 64)
	if err := load.Parallel(t.keys, func(i int) error {
		_, err := kv.Put(ctx, t.name(i), value)
		return err
	}); err != nil {
		return round, err
	}
	if err := testbed.Wait(ctx, t.duration/2); err != nil {
		return round, err
	}
	usage, err := testbed.ReadUsage(t.cluster.PIDs()...)
	if err != nil {
		return round, err
	}
	stored, err := kv.Get(ctx, t.prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err == nil && stored.Count != int64(t.keys) {
		err = fmt.Errorf("wrote %d keys but found %d", t.keys, stored.Count)
	}
	return report.Round{Value: float64(usage.Resident) / 1e6}, err
}
