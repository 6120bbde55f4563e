// Command shards measures package shard on three servers: the time to balance a join,
// the time to cover for a killed worker, and the cost of restarting a large group. It
// fails if the restart costs a bystander its lease.
//
//	go run ./bench/shards -holdfast bin/holdfast
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"holdfast"
	"holdfast/bench/internal/testbed"
	"holdfast/engine/cluster"
	"holdfast/internal/harness/localcluster"
	"holdfast/internal/harness/proc"
	"holdfast/shard"
)

const (
	smallShards, smallWorkers = 64, 8
	largeShards, largeWorkers = shard.MaxCount, 100
	shortTTL                  = 3 * time.Second
)

var (
	binary = flag.String("holdfast", "bin/holdfast", "the holdfast binary")
	rounds = flag.Int("rounds", 5, "number of joins and kills")
	child  = flag.String("worker", "", "internal: run a worker of the small group on these servers")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "shards:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	if *child != "" {
		return newGroup(*child, smallShards, shortTTL).runWorker(ctx, 0)
	}
	if *rounds < 1 {
		return errors.New("-rounds must be at least 1")
	}
	dir, err := os.MkdirTemp("", "holdfast-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	servers, err := localcluster.Start(ctx, localcluster.Config{Size: 3, Dir: dir, Command: []string{*binary, "serve"}})
	if err != nil {
		return err
	}
	defer servers.Close()
	if err := measureChanges(ctx, servers.Endpoints()); err != nil {
		return err
	}
	return measureRestart(ctx, servers)
}

// measureChanges adds the last worker of a group and removes it again. The join is timed
// with a worker in this process, and the failover with a process that gets SIGKILL.
func measureChanges(ctx context.Context, endpoints string) error {
	g := newGroup(endpoints, smallShards, shortTTL)
	defer g.start(ctx, smallWorkers-1)()
	var joins, failovers []time.Duration
	for range *rounds {
		if _, err := g.awaitBalance(ctx, smallWorkers-1); err != nil {
			return err
		}
		stop := g.start(ctx, 1)
		join, err := g.awaitBalance(ctx, smallWorkers)
		stop()
		if err == nil {
			_, err = g.awaitBalance(ctx, smallWorkers-1)
		}
		if err != nil {
			return err
		}

		victim := &proc.Program{Args: []string{"/proc/self/exe", "-worker", endpoints}}
		if err := victim.Start(); err != nil {
			return err
		}
		err = victim.Await("the victim's shards", func() bool { return g.running() == smallShards-smallShards/smallWorkers })
		victim.Kill()
		if err != nil {
			return err
		}
		failover, err := g.awaitBalance(ctx, smallWorkers-1)
		if err != nil {
			return err
		}
		joins, failovers = append(joins, join), append(failovers, failover)
	}
	fmt.Printf("%d shards, %d workers: a join is balanced in %s\n", smallShards, smallWorkers, summary(joins))
	fmt.Printf("%d shards, %d workers: after SIGKILL, with a TTL of %v, all shards run again in %s\n", smallShards, smallWorkers, shortTTL, summary(failovers))
	return nil
}

func summary(times []time.Duration) string {
	slices.Sort(times)
	return fmt.Sprintf("%.2f s (median; longest %.2f s)", times[len(times)/2].Seconds(), times[len(times)-1].Seconds())
}

// measureRestart stops and starts all workers of a large group beside a holder with a short TTL.
func measureRestart(ctx context.Context, servers *localcluster.Cluster) error {
	g := newGroup(servers.Endpoints(), largeShards, holdfast.DefaultTTL)
	stop := g.start(ctx, largeWorkers)
	defer func() { stop() }()
	if _, err := g.awaitBalance(ctx, largeWorkers); err != nil {
		return err
	}
	client, err := cluster.Dial(ctx, servers.Endpoints(), &cluster.Options{TTL: shortTTL})
	if err != nil {
		return err
	}
	defer client.Close(ctx)
	var pids []int
	for _, node := range servers.Nodes {
		pids = append(pids, node.Process().PID())
	}
	return client.Locker().Run(ctx, "bystander", func(ctx context.Context, _ *holdfast.Grant) error {
		before, beforeErr := testbed.ReadUsage(pids...)
		began := time.Now()
		stop()
		stop = g.start(ctx, largeWorkers)
		_, err := g.awaitBalance(ctx, largeWorkers)
		after, afterErr := testbed.ReadUsage(pids...)
		if err := errors.Join(beforeErr, err, afterErr); err != nil {
			return err
		}
		fmt.Printf("%d shards, %d workers: a restart of all takes %.1f s and %.1f s of server CPU; a bystander with a TTL of %v keeps its lock\n",
			largeShards, largeWorkers, time.Since(began).Seconds(), (after.CPU - before.CPU).Seconds(), shortTTL)
		return nil
	})
}
