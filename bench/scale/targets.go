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
	// Open-loop p99 in milliseconds, with no locks held and with all.
	emptyP99, fullP99 report.Round
	// Time to take a tenth of the locks, and all of them.
	smallFill, fullFill time.Duration
	snapshotPause       time.Duration
}

// grow fills the cluster in two stages and measures the cost of a pair after each.
func (t *trial) grow(ctx context.Context) error {
	s := &t.summary
	return runSteps(ctx, t.measureOpenLoop(&s.emptyP99), t.openSessions,
		t.timeFill(t.locks/10, &s.smallFill), t.measurePairs(&s.small),
		t.timeFill(t.locks, &s.fullFill), t.rest, t.measureMemory(&s.loaded), t.measureOpenLoop(&s.fullP99),
		t.measurePairs(&s.full), t.measureMemory(&s.churned))
}

// timeFill is fillTo, and records the time that all locks so far have taken.
func (t *trial) timeFill(total int, result *time.Duration) step {
	return func(ctx context.Context) error {
		began := time.Now()
		err := t.fillTo(total)(ctx)
		t.filling += time.Since(began)
		*result = t.filling
		return err
	}
}

// scatteredName returns a name among the held ones, so that lookups do not stay in a
// cached part of the index.
func (t *trial) scatteredName(n int) string {
	connection := n % t.settings.lines
	return fmt.Sprintf("scale/%02d/%06d/w%d", connection, rand.N(t.share(t.sessions, connection)), n)
}

// openLoopRate is the load, in pairs per second, under which latency is measured.
const openLoopRate = 3000

// measureOpenLoop measures the p99 of an acquire on the public client, in milliseconds.
func (t *trial) measureOpenLoop(result *report.Round) step {
	return func(ctx context.Context) error {
		const clients = 32
		t.doing("offering %d pairs/s for %v with %d locks held", openLoopRate, t.duration, t.held)
		ctx, cancel := context.WithTimeout(ctx, 2*(testbed.Timeout+t.duration))
		defer cancel()
		pool, err := load.Open(ctx, t.fleet, systems.DialHoldfast, clients, clients)
		if err != nil {
			return err
		}
		defer pool.Close()
		before, err := t.backgroundWork(ctx)
		if err != nil {
			return err
		}
		*result, err = load.OpenLoop{
			Rate: openLoopRate, Name: t.scatteredName, Warmup: t.duration / 16, Duration: t.duration, Servers: t.fleet.PIDs(),
		}.Run(ctx, pool)
		if err != nil {
			return err
		}
		result.Value = result.P99.Seconds() * 1000
		t.tell(fmt.Sprintf("open loop with %d locks held", t.held), "p99 %s, %s, %v of server CPU per pair", seconds(result.P99), result.Note, result.ServerCPU)
		after, err := t.backgroundWork(ctx)
		if err == nil {
			t.tell("  meanwhile, on all nodes", "%.0f garbage collections, %.0f snapshots", after.collections-before.collections, after.snapshots-before.snapshots)
		}
		return err
	}
}

// background counts the work that delays requests when the state is large.
type background struct{ collections, snapshots float64 }

func (t *trial) backgroundWork(ctx context.Context) (total background, err error) {
	for _, n := range t.fleet.Nodes {
		m, err := n.Metrics(ctx)
		if err != nil {
			return total, err
		}
		total.collections += m["go_gc_duration_seconds_count"]
		total.snapshots += m[snapshotsTaken]
	}
	return total, nil
}

// measurePairs runs 512 workers on the public client.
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
			Name: func(worker, _ int) string { return t.scatteredName(worker) },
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
	return testbed.Wait(ctx, 2*t.duration)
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
	// against compares the last row with the same binary on a smaller state.
	against := func(r report.Round) {
		if last := &rows[len(rows)-1]; system == report.Holdfast {
			last.Series = append(last.Series, report.Series{System: last.Target.Peer, Run: run, Rounds: []report.Round{r}})
		}
	}
	perLock := func(d time.Duration, locks int) report.Round {
		return report.Round{Value: float64(d) / float64(time.Microsecond) / float64(max(locks, 1))}
	}
	noWorse := report.Target{Peer: report.Baseline, Max: 1}
	add("scale-p99", "Open loop, "+report.Number(openLoopRate)+" pairs/s, "+all+" held, acquire p99", "ms", report.Target{Peer: "none held", Max: 2}, s.fullP99)
	against(s.emptyP99)
	add("scale-fill", "Time per lock to take "+all, "µs", report.Target{Peer: "first tenth", Max: 1.3}, perLock(s.fullFill, locks))
	against(perLock(s.smallFill, locks/10))
	add("scale-snapshot", "Slowest grant during a snapshot, "+all+" held", "ms", report.Target{Peer: report.Baseline, Max: 0.1},
		report.Round{Value: s.snapshotPause.Seconds() * 1000})
	add("scale-memory", "Memory per lock, "+all+" held, at rest", "bytes", noWorse, s.loaded)
	add("scale-memory-busy", "Memory per lock, "+all+" held, after full load", "bytes", noWorse, s.churned)
	add("scale-restart", "Follower restart, "+all+" held", "s", noWorse, s.restart)
	add("scale-cost", "Server CPU per pair, "+all+" against "+tenth+" held", "ratio", report.Target{Max: 1.5}, cost)
	return rows
}
