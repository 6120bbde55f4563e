package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"holdfast"
	"holdfast/bench/internal/load"
	"holdfast/bench/internal/report"
	"holdfast/bench/internal/systems"
	"holdfast/engine/cluster"
)

const (
	adminToken, teamToken, floodToken = "benchmark-admin-token", "benchmark-team-token", "benchmark-flood-token"
	policyRules                       = 1000
	floodWorkers                      = 1024
)

// accessWorkloads compare Holdfast with itself, on one cluster.
func accessWorkloads(ours system) []workload {
	return []workload{
		{name: "policy", title: "1,000 access rules, 512 workers", unit: report.PairsPerSecond, target: report.Target{Peer: "no-policy", Min: 0.9},
			systems: []system{ours, ours.named("no-policy")}, measure: policyCost},
		{name: "flood", title: "128 workers during a flood", unit: report.PairsPerSecond, target: report.Target{Peer: "no-flood"},
			systems: []system{ours, ours.named("no-flood")}, measure: withPolicy(besideFlood)},
	}
}

func policyCost(ctx context.Context, t *trial) (report.Round, error) {
	measure := throughput(512, sharedClients)
	if t.system == report.Holdfast {
		measure = withPolicy(measure)
	}
	return measure(ctx, t)
}

// withPolicy measures as an identity that has a rule for each lock, and quotas that
// are checked but never reached.
func withPolicy(measure measureFunc) measureFunc {
	return func(ctx context.Context, t *trial) (report.Round, error) {
		var file strings.Builder
		fmt.Fprintf(&file, `identities:
  admin: {roles: admin, tokens: %s}
  team: {roles: team, tokens: %s, quotas: {sessions: 100, locks: 10000, requests-per-second: 10000000}}
  flood: {roles: flood, tokens: %s, quotas: {sessions: 10, locks: 100, requests-per-second: 500}}
roles:
  admin: [{allow: operate, locks: "*"}]
  flood: [{allow: lock, locks: flood}]
  team:
`, adminToken, teamToken, floodToken)
		for i := range policyRules {
			fmt.Fprintf(&file, "    - {allow: lock, locks: %s}\n", t.name(i))
		}
		admin, err := systems.ConnectHoldfast(ctx, t.cluster, cluster.Options{AuthToken: adminToken})
		if err != nil {
			return report.Round{}, err
		}
		defer admin.Close(ctx)
		if _, err := admin.ApplyPolicy(ctx, file.String(), "bench"); err != nil {
			return report.Round{}, err
		}
		t.dial = systems.DialHoldfastAs(teamToken)
		round, err := measure(ctx, t)
		return round, errors.Join(err, admin.RemovePolicy(ctx, "bench"))
	}
}

// besideFlood measures throughput while the same identity holds locks with the
// shortest TTL. A lost lock or a failed call fails the round.
func besideFlood(ctx context.Context, t *trial) (round report.Round, err error) {
	holder, err := systems.ConnectHoldfast(ctx, t.cluster, cluster.Options{AuthToken: teamToken, TTL: holdfast.MinTTL})
	if err != nil {
		return round, err
	}
	defer holder.Close(ctx)
	held := make([]*holdfast.Grant, 100)
	if err := load.Parallel(len(held), func(i int) (err error) {
		held[i], err = holder.Locker().Acquire(ctx, t.name(policyRules-1-i), holdfast.UntilClose())
		return err
	}); err != nil {
		return round, err
	}
	stop := func() int64 { return 0 }
	if t.system == report.Holdfast {
		if stop, err = startFlood(ctx, t); err != nil {
			return round, err
		}
	}
	round, err = throughput(128, sharedClients)(ctx, t)
	round.Note = fmt.Sprintf("%d locks with a %v TTL kept; %d flood calls refused", len(held), holdfast.MinTTL, stop())
	for _, grant := range held {
		err = cmp.Or(err, grant.Err())
	}
	return round, err
}

// startFlood acquires without releasing, asks for the other identity's locks and lists
// locks, all without pauses. stop returns the number of calls that failed.
func startFlood(ctx context.Context, t *trial) (stop func() int64, err error) {
	client, err := systems.ConnectHoldfast(ctx, t.cluster, cluster.Options{AuthToken: floodToken})
	if err != nil {
		return nil, err
	}
	kept := holdfast.UntilClose()
	if _, err := client.Locker().Acquire(ctx, "flood/"+t.prefix, kept); err != nil { // opens the session within the rate
		return nil, errors.Join(err, client.Close(ctx))
	}
	flooding, cancel := context.WithCancel(ctx)
	var refused atomic.Int64
	var workers sync.WaitGroup
	for worker := range floodWorkers {
		workers.Go(func() {
			for n := 0; flooding.Err() == nil; n++ {
				var err error
				switch worker % 4 {
				case 0:
					_, err = client.LockPage(flooding, "", "", cluster.ListOptions{})
				case 1:
					_, err = client.Locker().Acquire(flooding, t.name(n%policyRules), kept)
				default:
					_, err = client.Locker().Acquire(flooding, fmt.Sprintf("flood/%d/%d", worker, n), kept)
				}
				if err != nil && flooding.Err() == nil {
					refused.Add(1)
				}
			}
		})
	}
	return func() int64 {
		cancel()
		workers.Wait()
		_ = client.Close(ctx) // otherwise its session expires
		return refused.Load()
	}, nil
}
