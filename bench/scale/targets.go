package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"holdfast/bench/internal/load"
	"holdfast/bench/internal/report"
	"holdfast/bench/internal/systems"
	"holdfast/bench/internal/testbed"
)

// summary holds the figures that go into the results table.
type summary struct {
	small, full     report.Round // pairs with a tenth of the locks held, and with all
	loaded, churned report.Round // resident bytes per lock, before and after the pairs
	restart         report.Round
}

// grow fills the cluster in two stages and measures the cost of a pair after each.
func (t *trial) grow(ctx context.Context) error {
	return runSteps(ctx, t.openSessions,
		t.fillTo(t.locks/10), t.measurePairs(&t.summary.small),
		t.fillTo(t.locks), t.rest, t.measureMemory(&t.summary.loaded),
		t.measurePairs(&t.summary.full), t.measureMemory(&t.summary.churned))
}

// measurePairs runs 512 workers on the public client. Their names are scattered
// among the held ones, so that lookups do not stay in a cached part of the index.
func (t *trial) measurePairs(result *report.Round) step {
	return func(ctx context.Context) error {
		const workers, clients = 512, 4
		t.doing("acquiring and releasing for %v with %d locks held", t.duration, t.held)
		ctx, cancel := context.WithTimeout(ctx, 2*(testbed.Timeout+t.duration))
		defer cancel()
		pool, err := load.Open(ctx, t.fleet, systems.DialHoldfast, clients, clients)
		if err != nil {
			return err
		}
		defer pool.Close()
		*result, err = load.Pairs{
			Workers: workers, Warmup: t.duration / 16, Duration: t.duration, Servers: t.fleet.PIDs(),
			Name: func(worker, _ int) string {
				l := t.lines[worker%len(t.lines)]
				return fmt.Sprintf("scale/%02d/%06d/w%d", l.number, rand.N(len(l.sessions)), worker)
			},
		}.Run(ctx, pool)
		if err == nil {
			t.tell(fmt.Sprintf("pairs with %d locks held", t.held), "%.0f/s, %v of server CPU each, p99 %s", result.Value, result.ServerCPU, seconds(result.P99))
		}
		return err
	}
}

// rest leaves the nodes with keepalives and the probe for two measuring periods, in which
// they finish the snapshots that the load began.
func (t *trial) rest(ctx context.Context) error {
	select {
	case <-time.After(2 * t.duration):
	case <-ctx.Done():
	}
	return ctx.Err()
}

// measureMemory divides all resident memory of the largest node, including that
// of sessions and garbage, by the number of locks.
func (t *trial) measureMemory(result *report.Round) step {
	return func(context.Context) error {
		usage, err := testbed.ReadUsage(t.fleet.PIDs()...)
		if err != nil {
			return err
		}
		result.Value = float64(usage.Resident) / float64(t.held)
		t.tell("resident memory per held lock", "%.0f bytes", result.Value)
		return nil
	}
}

// rows returns the summary as rows that follow those of make bench.
func (s summary) rows(system, run string, locks int) report.Results {
	all, tenth := report.Number(float64(locks)), report.Number(float64(locks/10))
	cost := s.full
	cost.Value = float64(s.full.ServerCPU) / float64(max(s.small.ServerCPU, 1))
	cost.Note = fmt.Sprintf("%s against %s pairs/s", report.Number(s.full.Value), report.Number(s.small.Value))
	var rows report.Results
	add := func(name, title, unit string, target report.Target, r report.Round) {
		rows = append(rows, report.Row{
			Name: name, Title: title, Unit: unit, Target: target, Order: 100 + len(rows),
			Series: []report.Series{{System: system, Run: run, Rounds: []report.Round{r}}},
		})
	}
	add("scale-memory", "Memory per lock, "+all+" held, at rest", "bytes", report.Target{Max: 500}, s.loaded)
	add("scale-memory-busy", "Memory per lock, "+all+" held, after full load", "bytes", report.Target{}, s.churned)
	add("scale-restart", "Follower restart, "+all+" held", "s", report.Target{Peer: report.Baseline, Max: 1.0 / 3}, s.restart)
	add("scale-cost", "Server CPU per pair, "+all+" against "+tenth+" held", "ratio", report.Target{Max: 1.5}, cost)
	return rows
}
