package main

import (
	"context"
	"fmt"
	"time"

	"holdfast"
	"holdfast/bench/internal/load"
	"holdfast/bench/internal/report"
	"holdfast/engine/cluster"
	"holdfast/internal/harness/proc"
	"holdfast/shard"
)

const (
	smallShards, smallWorkers = 64, 8
	largeShards, largeWorkers = shard.MaxCount, 100
	shortTTL                  = 3 * time.Second
)

func shardWorkloads(s settings, ours system) []workload {
	joins, kills := &smallGroup{}, &smallGroup{timeKill: true}
	return []workload{
		{name: "shards-join", group: "shards", title: "64 shards, 8 workers, until a join is balanced", unit: "s",
			systems: []system{ours}, rounds: s.roundsOr(5), prepare: joins.prepare, measure: joins.measure},
		{name: "shards-kill", group: "shards", title: "64 shards, 8 workers, 3 s TTL, until a killed worker's shards run again", unit: "s",
			systems: []system{ours}, rounds: s.roundsOr(5), prepare: kills.prepare, measure: kills.measure},
		{name: "shards-restart", group: "shards", title: "512 shards, restart of all 100 workers", unit: "s",
			systems: []system{ours}, fresh: true, extraTime: time.Minute, measure: restartWorkers},
	}
}

// A smallGroup runs all workers but the last, through all rounds.
type smallGroup struct {
	*shardGroup
	timeKill bool // instead of the join
}

func (g *smallGroup) prepare(ctx context.Context, t *trial) error {
	g.shardGroup = newShardGroup(t.cluster.Endpoints(), smallShards, shortTTL)
	t.cluster.OnClose(g.start(context.WithoutCancel(ctx), smallWorkers-1))
	_, err := g.awaitBalance(ctx, smallWorkers-1)
	return err
}

// measure adds the last worker twice: in this process, and then as a process that gets SIGKILL.
// Both workloads do both, because a kill in a group that has just started is covered sooner.
func (g *smallGroup) measure(ctx context.Context, _ *trial) (round report.Round, err error) {
	stop := g.start(ctx, 1)
	join, err := g.awaitBalance(ctx, smallWorkers)
	stop()
	if err != nil {
		return round, err
	}
	if _, err := g.awaitBalance(ctx, smallWorkers-1); err != nil {
		return round, err
	}
	victim := &proc.Program{Args: []string{thisProgram, shardWorkerCommand, g.endpoints}}
	if err := victim.Start(); err != nil {
		return round, err
	}
	err = victim.Await("the victim's shards", func() bool {
		return g.running() == smallShards-smallShards/smallWorkers || ctx.Err() != nil
	})
	victim.Kill()
	if err != nil {
		return round, err
	}
	failover, err := g.awaitBalance(ctx, smallWorkers-1)
	if g.timeKill {
		return report.Round{Value: failover.Seconds()}, err
	}
	return report.Round{Value: join.Seconds()}, err
}

// restartWorkers stops and starts all workers of a large group. The round fails if that
// costs a bystander with a short TTL its lock.
func restartWorkers(ctx context.Context, t *trial) (round report.Round, err error) {
	g := newShardGroup(t.cluster.Endpoints(), largeShards, holdfast.DefaultTTL)
	stop := g.start(ctx, largeWorkers)
	defer func() { stop() }()
	if _, err := g.awaitBalance(ctx, largeWorkers); err != nil {
		return round, err
	}
	client, err := cluster.Dial(ctx, g.endpoints, &cluster.Options{TTL: shortTTL})
	if err != nil {
		return round, err
	}
	defer client.Close(ctx)
	err = client.Locker().Run(ctx, "bystander", func(ctx context.Context, _ *holdfast.Grant) error {
		began := time.Now()
		_, cpu, err := load.CPU(t.cluster.PIDs(), func() error {
			stop()
			stop = g.start(ctx, largeWorkers)
			_, err := g.awaitBalance(ctx, largeWorkers)
			return err
		})
		round.Value = time.Since(began).Seconds()
		round.Note = fmt.Sprintf("%.1f s of server CPU; a bystander with a TTL of %v kept its lock", cpu.Seconds(), shortTTL)
		return err
	})
	return round, err
}
