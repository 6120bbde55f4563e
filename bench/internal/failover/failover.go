// Package failover measures how long a cluster grants no lock after its leader
// is killed, stopped or frozen.
package failover

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"syscall"
	"time"

	"holdfast/bench/internal/testbed"
	"holdfast/internal/harness/localcluster"
)

// A Probe is a set of workers that keep acquiring locks and record each grant.
type Probe struct {
	cluster *testbed.Cluster
	line    *timeline
	stop    func()
}

// Start starts the workers. Each attempt to acquire and release a lock is
// limited to the given time, and is retried if it fails.
func Start(ctx context.Context, c *testbed.Cluster, a Acquirer, workers int, attempt time.Duration) *Probe {
	line := newTimeline(workers)
	return &Probe{cluster: c, line: line, stop: load(ctx, a, attempt, line)}
}

// Stop stops the workers, closes their client, and returns the number of failed
// attempts by error message.
func (p *Probe) Stop() map[string]int {
	p.stop()
	return p.line.failed
}

// Rate counts grants for one second.
func (p *Probe) Rate(ctx context.Context) (float64, error) {
	if err := p.awaitWorkers(ctx); err != nil {
		return 0, err
	}
	_, before := p.line.since()
	start := time.Now()
	err := testbed.Wait(ctx, time.Second)
	_, after := p.line.since()
	return float64(after-before) / time.Since(start).Seconds(), err
}

// awaitWorkers waits until every worker has had a recent grant.
func (p *Probe) awaitWorkers(ctx context.Context) error {
	err := testbed.Poll(ctx, func() bool {
		longest, grants := p.line.since()
		return longest < recent && grants >= len(p.line.last)
	})
	if err != nil {
		return fmt.Errorf("waiting for every worker to get a lock: %w", err)
	}
	return nil
}

// Interrupt sends the leader SIGKILL, SIGTERM or SIGSTOP and measures the outage.
// It watches for at least window, to catch a second gap. It then brings the node
// back and waits for it to catch up.
func (p *Probe) Interrupt(ctx context.Context, sig syscall.Signal, window time.Duration) (Outage, error) {
	if err := p.awaitWorkers(ctx); err != nil {
		return Outage{}, err
	}
	// The random part keeps the signal out of step with heartbeats.
	if err := testbed.Wait(ctx, 500*time.Millisecond+rand.N(500*time.Millisecond)); err != nil {
		return Outage{}, err
	}
	old, _, err := p.cluster.Elected(ctx)
	if err != nil {
		return Outage{}, err
	}
	out, err := p.observe(ctx, old, sig, window)
	if err != nil {
		return out, err
	}
	_, st, err := p.cluster.Elected(ctx, old)
	if err != nil {
		return out, err
	}
	if sig == syscall.SIGSTOP {
		err = old.Signal(syscall.SIGCONT)
	} else {
		err = old.Start()
	}
	if err != nil {
		return out, err
	}
	_, err = old.AwaitReady(ctx, st.AppliedIndex)
	return out, err
}

// observe signals the leader and waits until every worker is served again.
func (p *Probe) observe(ctx context.Context, leader *localcluster.Node, sig syscall.Signal, window time.Duration) (out Outage, err error) {
	p.line.forget()
	signalled := p.line.now()
	var electedAfter time.Duration
	elected := make(chan error, 1)
	go func() {
		_, _, err := p.cluster.Elected(ctx, leader)
		electedAfter = p.line.now() - signalled
		elected <- err
	}()
	if sig == syscall.SIGSTOP {
		err = leader.Signal(sig)
	} else {
		err = leader.StopWith(sig)
	}
	if err != nil {
		return out, err
	}
	gone := p.line.now()
	if sig == syscall.SIGTERM {
		gone = signalled // the node keeps serving while it shuts down
	}
	if err := <-elected; err != nil {
		return out, err
	}
	if err := testbed.Wait(ctx, signalled+window-p.line.now()); err != nil {
		return out, err
	}
	timeout := testbed.Poll(ctx, func() bool {
		out, err = p.line.judge(signalled, gone)
		return err == nil
	})
	out.Leader = electedAfter
	return out, errors.Join(timeout, err)
}
