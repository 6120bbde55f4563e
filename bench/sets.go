package main

import (
	"context"
	"slices"
	"time"

	"holdfast"
	"holdfast/bench/internal/load"
	"holdfast/bench/internal/report"
	"holdfast/bench/internal/systems"
	"holdfast/engine/cluster"
)

const setSize = 100

// setWorkload compares a lock set with the same acquires in sequence, on one cluster.
func setWorkload(ours system) workload {
	sequence := ours.named("in-sequence")
	return workload{name: "set-100", title: "A set of 100 free locks, acquire p50", unit: "ms", target: report.Target{Peer: sequence.name, Max: 0.1},
		systems: []system{ours, sequence}, measure: p50Latency(freeSet)}
}

// freeSet times the acquisition of all the locks. Releases are not timed.
func freeSet(ctx context.Context, t *trial) (report.Round, error) {
	client, err := systems.ConnectHoldfast(ctx, t.cluster, cluster.Options{})
	if err != nil {
		return report.Round{}, err
	}
	defer client.Close(ctx)
	names := make([]string, setSize)
	for i := range names {
		names[i] = t.name(i)
	}
	acquire := acquireInSequence
	if t.system == report.Holdfast {
		acquire = acquireSet
	}
	var times []time.Duration
	measureFrom := time.Now().Add(t.warmup)
	for len(times) == 0 || time.Since(measureFrom) < t.duration {
		began := time.Now()
		release, err := acquire(ctx, client.Locker(), names)
		if err != nil {
			return report.Round{}, err
		}
		if began.After(measureFrom) {
			times = append(times, time.Since(began))
		}
		if err := release(); err != nil {
			return report.Round{}, err
		}
	}
	slices.Sort(times)
	return report.Round{P50: times[len(times)/2], P99: times[len(times)*99/100]}, nil
}

func acquireSet(ctx context.Context, l *holdfast.FencedLocker, names []string) (release func() error, err error) {
	wants := make([]holdfast.Want, len(names))
	for i, name := range names {
		wants[i] = holdfast.Named(name)
	}
	set, err := l.AcquireAll(ctx, wants)
	return func() error { return set.Release(ctx) }, err
}

func acquireInSequence(ctx context.Context, l *holdfast.FencedLocker, names []string) (release func() error, err error) {
	grants := make([]*holdfast.Grant, len(names))
	for i, name := range names {
		if grants[i], err = l.Acquire(ctx, name); err != nil {
			return nil, err
		}
	}
	return func() error { return load.Parallel(len(grants), func(i int) error { return grants[i].Release(ctx) }) }, nil
}
