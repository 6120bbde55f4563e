package main

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"holdfast"
	"holdfast/bench/internal/testbed"
	"holdfast/engine/cluster"
	"holdfast/shard"
)

// A shardGroup runs workers in this process, each with its own client, and counts their shards.
type shardGroup struct {
	endpoints string
	count     int
	ttl       time.Duration
	lastID    int

	mu    sync.Mutex
	loads map[int]int // running shards, by worker; no entry is 0
	total int
}

func newShardGroup(endpoints string, count int, ttl time.Duration) *shardGroup {
	return &shardGroup{endpoints: endpoints, count: count, ttl: ttl, loads: map[int]int{}}
}

// start runs more workers, until stop is called.
func (g *shardGroup) start(ctx context.Context, workers int) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for range workers {
		g.lastID++
		id := g.lastID
		wg.Go(func() {
			if err := g.runWorker(ctx, id); ctx.Err() == nil {
				fmt.Fprintln(os.Stderr, "a worker failed:", err)
			}
		})
	}
	return func() {
		cancel()
		wg.Wait()
	}
}

func (g *shardGroup) runWorker(ctx context.Context, id int) error {
	client, err := cluster.Dial(ctx, g.endpoints, &cluster.Options{TTL: g.ttl})
	if err != nil {
		return err
	}
	defer client.Close(ctx)
	worker, err := shard.New(client, fmt.Sprint("group-of-", g.count), g.count, nil)
	if err != nil {
		return err
	}
	return worker.Run(ctx, func(ctx context.Context, _ int, _ *holdfast.Grant) error {
		g.add(id, 1)
		defer g.add(id, -1)
		<-ctx.Done()
		return nil
	})
}

func (g *shardGroup) add(id, shards int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.total += shards
	if g.loads[id] += shards; g.loads[id] == 0 {
		delete(g.loads, id)
	}
}

func (g *shardGroup) running() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.total
}

// awaitBalance returns how long it takes until that many workers run all shards, in
// near-equal parts.
func (g *shardGroup) awaitBalance(ctx context.Context, workers int) (time.Duration, error) {
	began := time.Now()
	err := testbed.Poll(ctx, func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		loads := slices.Collect(maps.Values(g.loads))
		return g.total == g.count && len(loads) == workers && slices.Max(loads)-slices.Min(loads) <= 1
	})
	if err != nil {
		return 0, fmt.Errorf("balancing %d shards over %d workers: %w", g.count, workers, err)
	}
	return time.Since(began), nil
}
