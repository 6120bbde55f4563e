package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"syscall"
	"time"

	"connectrpc.com/connect"

	"holdfast"
	"holdfast/bench/internal/report"
	"holdfast/bench/internal/testbed"
	"holdfast/engine/cluster"
	"holdfast/internal/harness/localcluster"
	"holdfast/internal/wire"
	pb "holdfast/internal/wire/holdfastv1"
)

const (
	holderCount = 10
	maxServerMB = 300
	pauseLength = 250 * time.Millisecond
)

// overloadWorkloads apply load that must cost no healthy holder its lock.
func overloadWorkloads(s settings, ours system) []workload {
	scenario := func(name, title, unit string, connections int, measure func(connections int) measureFunc) workload {
		connections = cmp.Or(s.connections, connections)
		return workload{name: name, group: "overload", title: report.Number(float64(connections)) + " " + title, unit: unit,
			systems: []system{ours}, cluster: testbed.Config{Size: s.nodes}, fresh: true, measure: measure(connections)}
	}
	readers := func(n int) measureFunc { return readFlood("readers", n, 1000) }
	watches := func(n int) measureFunc { return readFlood("watches", n, 2000) }
	return []workload{
		scenario("few-readers", "looping readers, peak server memory", "MB", 100, readers),
		scenario("many-readers", "looping readers, peak server memory", "MB", 1000, readers),
		scenario("unread-watches", "unread watches, peak server memory", "MB", 200, watches),
		scenario("paused-leader", "streams to a leader that pauses, until a dead holder is replaced", "s", 10_000, pausedLeader),
	}
}

// readFlood stores values of 4 KiB, and holds locks while a generator reads the values.
func readFlood(kind string, connections, values int) measureFunc {
	return func(ctx context.Context, t *trial) (round report.Round, err error) {
		leader, _, err := t.cluster.Leader(ctx)
		if err != nil {
			return round, err
		}
		rpc, value := localcluster.RPC(leader), make([]byte, 4096)
		for i := range values {
			rand.Read(value)
			if _, err := rpc.Put(ctx, connect.NewRequest(&pb.PutRequest{Lock: fmt.Sprint("value/", i), Value: value})); err != nil {
				return round, err
			}
		}
		var healthy holders
		defer healthy.close(ctx)
		if err := healthy.start(ctx, leader); err != nil {
			return round, err
		}
		target := leader
		if t.follower && t.nodes > 1 {
			target = t.cluster.Others(leader)[0]
		}
		stop, err := startGenerator(kind, target.Client, connections)
		if err != nil {
			return round, err
		}
		err = testbed.Wait(ctx, 5*t.duration)
		summary := stop()
		for _, pid := range t.cluster.PIDs() {
			_, peak, readErr := testbed.ReadMemory(pid)
			err = errors.Join(err, readErr)
			round.Value = max(round.Value, float64(peak/1e6))
		}
		round.Note = fmt.Sprintf("%d of %d holders lost; %s", healthy.lost(), holderCount, summary)
		if healthy.lost() > 0 || round.Value >= maxServerMB {
			return round, fmt.Errorf("want no lost holder and under %d MB", maxServerMB)
		}
		return round, err
	}
}

// pausedLeader measures how long a waiter takes to replace a holder that never renews.
func pausedLeader(streams int) measureFunc {
	return func(ctx context.Context, t *trial) (round report.Round, err error) {
		leader, _, err := t.cluster.Leader(ctx)
		if err != nil {
			return round, err
		}
		stop, err := startGenerator("streams", leader.Client, streams)
		if err != nil {
			return round, err
		}
		defer stop()
		deadline := time.Now().Add(10 * time.Second)
		for openStreams(ctx, leader) < streams {
			if testbed.Wait(ctx, 100*time.Millisecond) != nil || time.Now().After(deadline) {
				return round, fmt.Errorf("only %d streams are open: the leader may have changed during setup", openStreams(ctx, leader))
			}
		}
		var healthy holders
		defer healthy.close(ctx)
		if err := healthy.start(ctx, leader); err != nil {
			return round, err
		}
		took, paused, err := replaceDeadHolder(ctx, leader)
		if err != nil {
			return round, fmt.Errorf("no grant after %.1f s: %w", took.Seconds(), err)
		}
		limit := 2*shortTTL + paused
		round.Value = took.Seconds()
		round.Note = fmt.Sprintf("%d of %d holders lost; limit %.1f s, with %.1f s paused; %d streams open",
			healthy.lost(), holderCount, limit.Seconds(), paused.Seconds(), openStreams(ctx, leader))
		if healthy.lost() > 0 || took > limit {
			return round, errors.New("want no lost holder and a grant within the limit")
		}
		return round, nil
	}
}

// replaceDeadHolder acquires one lock twice, and meanwhile pauses the leader every second.
func replaceDeadHolder(ctx context.Context, leader *localcluster.Node) (took, paused time.Duration, err error) {
	began := time.Now()
	if err := acquireWithoutRenewal(ctx, leader, shortTTL); err != nil {
		return 0, 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, 6*shortTTL)
	var pauser sync.WaitGroup
	pauser.Go(func() {
		for testbed.Wait(ctx, time.Second-pauseLength) == nil {
			at := time.Now()
			_ = leader.Signal(syscall.SIGSTOP) // if it is gone, the acquire fails
			_ = testbed.Wait(ctx, pauseLength)
			_ = leader.Signal(syscall.SIGCONT)
			paused += time.Since(at)
		}
	})
	err = acquireWithoutRenewal(ctx, leader, time.Minute)
	took = time.Since(began)
	cancel()
	pauser.Wait()
	return took, paused, err
}

func acquireWithoutRenewal(ctx context.Context, leader *localcluster.Node, ttl time.Duration) error {
	rpc := localcluster.RPC(leader)
	s, err := rpc.OpenSession(ctx, connect.NewRequest(&pb.OpenSessionRequest{TtlMs: wire.Millis(ttl)}))
	if err != nil {
		return err
	}
	ref := &pb.SessionRef{Id: s.Msg.GetSessionId(), Secret: s.Msg.GetSecret()}
	_, err = rpc.Acquire(ctx, connect.NewRequest(&pb.AcquireRequest{Session: ref, Request: &pb.RequestID{N: 1}, Lock: "contended", WaitForever: true}))
	return err
}

// openStreams returns the number of a node's session streams, or 0 if that is unknown.
func openStreams(ctx context.Context, n *localcluster.Node) int {
	metrics, _ := n.Metrics(ctx)
	return int(metrics["holdfast_streams"])
}

// holders are healthy clients with one lock each.
type holders struct {
	clients []*cluster.Client
	grants  []*holdfast.Grant
}

func (h *holders) start(ctx context.Context, leader *localcluster.Node) error {
	for i := range holderCount {
		c, err := cluster.Dial(ctx, leader.Client, &cluster.Options{TTL: shortTTL, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			return err
		}
		h.clients = append(h.clients, c)
		g, err := c.Locker().Acquire(ctx, fmt.Sprint("held/", i), holdfast.UntilClose())
		if err != nil {
			return err
		}
		h.grants = append(h.grants, g)
	}
	return nil
}

func (h *holders) lost() (n int) {
	for _, g := range h.grants {
		if g.Context().Err() != nil {
			n++
		}
	}
	return n
}

func (h *holders) close(ctx context.Context) {
	for _, c := range h.clients {
		_ = c.Close(ctx)
	}
}
