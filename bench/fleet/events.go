package main

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"holdfast/bench/internal/testbed"
	"holdfast/internal/harness/localcluster"
	"holdfast/internal/harness/proc"
)

type node = localcluster.Node

// events are what can happen to a fleet. Members stay stopped or frozen until the end of
// the observation.
var events = map[string]func(ctx context.Context, t *trial, leader *node) error{
	"idle":    func(context.Context, *trial, *node) error { return nil },
	"kill":    func(_ context.Context, _ *trial, leader *node) error { return leader.StopWith(syscall.SIGKILL) },
	"stop":    func(_ context.Context, _ *trial, leader *node) error { return leader.StopWith(syscall.SIGTERM) },
	"freeze":  func(ctx context.Context, _ *trial, leader *node) error { return leader.Process().Pause(ctx) },
	"rolling": rollingRestart,
	"restart": restartAll,
	"jobs":    runJobs,
}

// rollingRestart restarts each member once the previous one is ready, the leader last.
func rollingRestart(ctx context.Context, t *trial, leader *node) error {
	for i, n := range append(t.cluster.Others(leader), leader) {
		if i > 0 {
			if err := testbed.Wait(ctx, *rollingPause); err != nil {
				return err
			}
		}
		if err := n.StopWith(syscall.SIGTERM); err != nil {
			return err
		}
		if err := t.cluster.Start(ctx, n); err != nil {
			return err
		}
	}
	return nil
}

func restartAll(ctx context.Context, t *trial, _ *node) error {
	t.cluster.KillAll()
	return t.cluster.Start(ctx, t.cluster.Nodes...)
}

// runJobs starts many commands at once, and fails unless all of them succeed.
func runJobs(_ context.Context, t *trial, _ *node) error {
	// Starting them one by one would take seconds, so each waits in a stopped shell.
	const script = `kill -STOP $$; exec "$0" run "$1" --wait 2m -- true`
	var programs []*proc.Program
	for i := range *jobs {
		p := &proc.Program{Args: []string{"sh", "-c", script, *holdfastProgram, fmt.Sprint("job/", i)}, Env: t.env}
		if err := p.Start(); err != nil {
			return err
		}
		defer p.Kill()
		programs = append(programs, p)
	}
	for _, p := range programs {
		if err := p.Await("a stopped shell", p.Process().Paused); err != nil {
			return err
		}
	}
	began := time.Now()
	for _, p := range programs {
		if err := p.Process().Resume(); err != nil {
			return err
		}
	}
	started := time.Since(began)
	var failures []error
	for _, p := range programs {
		if err := p.Process().Wait(); err != nil {
			failures = append(failures, fmt.Errorf("%w: %s", err, p.Tail()))
		}
	}
	if n := len(failures); n > 0 {
		return fmt.Errorf("%d of %d jobs failed: %w", n, *jobs, failures[n-1])
	}
	fmt.Printf("  %d jobs started within %.1f s, and all had succeeded after %.1f s\n", *jobs, started.Seconds(), time.Since(began).Seconds())
	return nil
}
