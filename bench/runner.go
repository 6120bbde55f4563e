package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"time"

	"holdfast/bench/internal/report"
	"holdfast/bench/internal/testbed"
	"holdfast/internal/harness/localcluster"
)

// A runner runs workloads, reusing a cluster for as long as a later one needs it.
type runner struct {
	settings
	progress io.Writer
	results  report.Results
	clusters map[clusterKey]*testbed.Cluster

	description         string // of the machine and this run
	start               time.Time
	done, total, failed int // rounds
}

type clusterKey struct {
	server localcluster.Server
	config testbed.Config
	fresh  bool
	owner  string // the only workload that may use the cluster, if any
}

func (r *runner) keyOf(w workload, s system) clusterKey {
	w.cluster.Size = cmp.Or(w.cluster.Size, 3)
	if r.profileDir != "" {
		w.cluster.PprofFlag = s.pprof
	}
	key := clusterKey{server: s.server, config: w.cluster, fresh: w.fresh}
	if w.group != "" {
		key.owner = w.name
	}
	return key
}

func (r *runner) roundsOf(w workload) int {
	if w.fresh {
		return 1
	}
	return cmp.Or(w.rounds, r.rounds)
}

// run measures the workloads and saves the results after each.
func (r *runner) run(ctx context.Context, plan []workload, out io.Writer) error {
	machine, err := testbed.DescribeMachine(os.TempDir())
	if err != nil {
		return err
	}
	r.start, r.description = time.Now(), fmt.Sprintf("%s; rounds of %v", machine, r.duration)
	fmt.Fprintln(out, r.description)
	for _, w := range plan {
		r.total += r.roundsOf(w) * len(w.systems)
	}
	defer r.stopUnused(nil)
	for i, w := range plan {
		row, err := r.runWorkload(ctx, w)
		if err != nil {
			return err
		}
		r.results.Merge(row)
		if err := r.results.Save(r.outDir); err != nil {
			return err
		}
		r.stopUnused(plan[i+1:])
	}
	if r.failed > 0 {
		return fmt.Errorf("%d of %d rounds failed", r.failed, r.total)
	}
	return nil
}

// runWorkload interleaves the systems, starting each round with a different one.
// Failed rounds are recorded in the row; it returns an error only if ctx ends.
func (r *runner) runWorkload(ctx context.Context, w workload) (report.Row, error) {
	row := report.Row{Name: w.name, Title: w.title, Unit: w.unit, Order: w.order, Target: w.target}
	for _, s := range w.systems {
		row.Series = append(row.Series, report.Series{System: s.name, Run: r.description})
	}
	for n := range r.roundsOf(w) {
		for turn := range w.systems {
			i := (n + turn) % len(w.systems)
			round, err := r.runRound(ctx, w, w.systems[i], n+1)
			if ctx.Err() != nil {
				return row, context.Cause(ctx)
			}
			outcome := report.Number(round.Value) + " " + w.unit
			if err != nil {
				if w.group != "" && round.Note != "" {
					// These workloads fail when a figure exceeds its limit, so keep the figures.
					err = fmt.Errorf("%w (%s; %s)", err, outcome, round.Note)
				}
				round, outcome = report.Round{Error: err.Error()}, "FAILED: "+err.Error()
				r.failed++
			}
			row.Series[i].Rounds = append(row.Series[i].Rounds, round)
			r.done++
			fmt.Fprintf(r.progress, "[%3d/%d %4.0fs] %-15s round %d  %-11s  %s\n",
				r.done, r.total, time.Since(r.start).Seconds(), w.name, n+1, w.systems[i].name, outcome)
		}
	}
	return row, nil
}

func (r *runner) runRound(ctx context.Context, w workload, s system, n int) (round report.Round, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*testbed.Timeout+s.warmup+6*r.duration+w.extraTime)
	defer cancel()
	key := r.keyOf(w, s)
	t := &trial{settings: r.settings, system: s.name, cluster: r.clusters[key], dial: s.dial, prefix: fmt.Sprintf("bench-%03d-", r.done), warmup: r.duration / 8}
	if t.cluster == nil {
		if t.cluster, err = testbed.Start(ctx, s.server, key.config, ""); err != nil {
			return round, fmt.Errorf("starting the servers: %w", err)
		}
		r.clusters[key] = t.cluster
		t.warmup += s.warmup
		if w.prepare != nil {
			if err := w.prepare(ctx, t); err != nil {
				r.stop(key)
				return round, fmt.Errorf("preparing the workload: %w", err)
			}
		}
	}
	t.profiler = &profiler{dir: r.profileDir, name: fmt.Sprintf("%s.%s.%d", w.name, s.name, n), cluster: t.cluster, servers: s.pprof != ""}
	runtime.GC() // no system pays for the garbage of the previous one
	round, err = w.measure(ctx, t)
	if err = errors.Join(err, t.profiler.wait()); err != nil || w.fresh {
		r.stop(key)
	}
	return round, err
}

func (r *runner) stop(key clusterKey) {
	r.clusters[key].Close()
	delete(r.clusters, key)
}

// stopUnused stops the clusters that none of the remaining workloads needs.
func (r *runner) stopUnused(remaining []workload) {
	for key := range r.clusters {
		if !slices.ContainsFunc(remaining, func(w workload) bool {
			return slices.ContainsFunc(w.systems, func(s system) bool { return r.keyOf(w, s) == key })
		}) {
			r.stop(key)
		}
	}
}
