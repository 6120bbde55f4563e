package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"holdfast/bench/internal/testbed"
)

// idleTable prints what a holder of each kind costs while nothing happens.
func idleTable(ctx context.Context) (failures error) {
	fmt.Printf("%d idle holders with a TTL of %v, for each holder:\n\n", *holders, *ttl)
	fmt.Println("| Clients | Mutual TLS | Cluster CPU (µs/s) | Cluster memory (KB) | Packets/s | Client CPU (µs/s) |")
	fmt.Println("|---|---|--:|--:|--:|--:|")
	for kind := range strings.SplitSeq(*kindNames, ",") {
		cost, err := measureIdle(ctx, kind)
		if err != nil {
			failures = errors.Join(failures, fmt.Errorf("%s: %w", kind, err))
			continue
		}
		fmt.Printf("| %s | %t | %.1f | %.0f | %.2f | %.1f |\n", kind, *useTLS, cost.serverMicros, cost.kilobytes, cost.packets, cost.clientMicros)
	}
	return failures
}

// idleCost is one holder's share. CPU time and packets are per second, and include those of an
// empty cluster. Memory is the growth of all members together.
type idleCost struct {
	serverMicros, clientMicros, kilobytes, packets float64
}

func measureIdle(ctx context.Context, kind string) (idleCost, error) {
	t, err := startTrial(ctx, kind)
	if err != nil {
		return idleCost{}, err
	}
	defer t.close()
	empty, err := t.sampleAfter(ctx, 0)
	if err != nil {
		return idleCost{}, err
	}
	if err := t.fleet.start(workerCommand(kind), t.env, *processes); err != nil {
		return idleCost{}, err
	}
	if err := t.fleet.add(ctx, "fleet/", *holders, startInterval(*holders), held); err != nil {
		return idleCost{}, err
	}
	first, err := t.sampleAfter(ctx, *settle)
	if err != nil {
		return idleCost{}, err
	}
	t.profile(ctx, "idle-"+kind)
	last, err := t.sampleAfter(ctx, *window)
	if err != nil {
		return idleCost{}, err
	}
	if counts := t.fleet.counts(); counts.lost > 0 {
		return idleCost{}, fmt.Errorf("%d locks were lost: %s", counts.lost, counts.reason)
	}
	holderSeconds := float64(*holders) * last.at.Sub(first.at).Seconds()
	return idleCost{
		serverMicros: float64((last.serverCPU - first.serverCPU).Microseconds()) / holderSeconds,
		clientMicros: float64((last.clientCPU - first.clientCPU).Microseconds()) / holderSeconds,
		kilobytes:    float64(last.resident-empty.resident) / 1000 / float64(*holders),
		packets:      float64(last.packets-first.packets) / holderSeconds,
	}, nil
}

// A sample is what a trial has used up to some time.
type sample struct {
	at                   time.Time
	serverCPU, clientCPU time.Duration
	resident             int64 // bytes of all members
	packets              int64
}

func (t *trial) sampleAfter(ctx context.Context, d time.Duration) (sample, error) {
	if err := testbed.Wait(ctx, d); err != nil {
		return sample{}, err
	}
	kernel, kernelErr := readKernel()
	clients, clientsErr := testbed.ReadUsage(t.fleet.pids()...)
	s := sample{at: time.Now(), clientCPU: clients.CPU, packets: kernel.packets}
	for _, pid := range t.cluster.PIDs() {
		member, err := testbed.ReadUsage(pid)
		if err != nil {
			return sample{}, err
		}
		s.serverCPU += member.CPU
		s.resident += member.Resident
	}
	return s, errors.Join(t.fleet.err(), kernelErr, clientsErr)
}
