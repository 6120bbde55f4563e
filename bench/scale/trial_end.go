package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"holdfast/bench/internal/testbed"
)

// reconnect lets every line look for the leader, speak for its sessions again,
// and keep them alive at once, as clients do when they meet a new leader.
func (t *trial) reconnect(ctx context.Context) (attached time.Duration, err error) {
	began := time.Now()
	err = t.eachLine(func(l *line) error {
		if err := l.connect(ctx); err != nil {
			return err
		}
		return l.persist(ctx, func() error { return l.keepAlive(ctx) })
	})
	return time.Since(began), err
}

// killLeader kills the leader: what matters is when the next grant comes, and
// that no session of a living client ends, then or in the time after.
func (t *trial) killLeader(ctx context.Context) error {
	lead, _, err := t.fleet.Leader(ctx)
	if err != nil {
		return err
	}
	t.doing("killing %s, the leader", lead.Name)
	t.pauseBeats()
	t.probe.reset()
	began := time.Now()
	lead.Kill()
	back := make(chan error, 1)
	var took time.Duration
	go func() {
		var err error
		took, err = t.reconnect(ctx)
		back <- err
	}()
	if _, _, err := t.fleet.Leader(ctx); err != nil {
		return err
	}
	elected := time.Since(began)
	if err := <-back; err != nil {
		return fmt.Errorf("reconnecting after the leader was killed: %w", err)
	}
	t.took.elected, t.took.heard = elected, took
	t.startBeats(ctx)
	gap, _ := t.probe.gap()
	t.tell("new leader after kill -9", "%s", seconds(elected))
	t.tell("  all sessions renewed", "%s", seconds(took))
	t.tell("  longest time without a grant", "%s", seconds(gap))
	if err := t.whole(ctx); err != nil {
		return err
	}
	began = time.Now()
	if err := t.fleet.Start(ctx, lead); err != nil {
		return err
	}
	t.tell("  restart of the old leader", "%s", seconds(time.Since(began)))
	return t.beatsMissed()
}

// whole checks that no session and no lock is missing: each session is asked
// for, and the leader counts.
func (t *trial) whole(ctx context.Context) error {
	if err := t.eachLine(func(l *line) error { return l.persist(ctx, func() error { return l.keepAlive(ctx) }) }); err != nil {
		return err
	}
	n, st, err := t.fleet.Leader(ctx)
	if err != nil {
		return err
	}
	sessions, locks := int(st.Sessions), int(st.Locks)
	if sessions < t.sessions || locks < t.locks {
		return fmt.Errorf("%s has %d sessions and %d locks", n.Name, sessions, locks)
	}
	t.tell("  sessions lost", "0 of %d; %d locks held", t.sessions, locks)
	return nil
}

// backup takes one from the running cluster, and verifies it.
func (t *trial) backup(ctx context.Context) error {
	t.doing("taking a backup")
	file := filepath.Join(t.dir, "backup")
	t.probe.reset()
	began := time.Now()
	if text, err := exec.CommandContext(ctx, t.binary, "backup", file, "--server", t.fleet.Endpoints()).CombinedOutput(); err != nil {
		return fmt.Errorf("backup: %w: %s", err, text)
	}
	took := time.Since(began)
	gap, _ := t.probe.gap()
	info, err := os.Stat(file)
	if err != nil {
		return err
	}
	t.tell("backup", "%s in %s; longest time without a grant %s", megabytes(float64(info.Size())), seconds(took), seconds(gap))
	began = time.Now()
	if text, err := exec.CommandContext(ctx, t.binary, "backup", "verify", file).CombinedOutput(); err != nil {
		return fmt.Errorf("backup verify: %w: %s", err, text)
	}
	t.tell("  verified", "in %s", seconds(time.Since(began)))
	return os.Remove(file)
}

// restartAll kills all nodes and starts them again.
func (t *trial) restartAll(ctx context.Context) error {
	t.doing("killing and restarting all nodes")
	t.pauseBeats()
	t.probe.reset()
	t.fleet.KillAll()
	began := time.Now()
	if err := t.fleet.Start(ctx, t.fleet.Nodes...); err != nil {
		return err
	}
	t.tell("restart of all nodes after kill -9", "%s", seconds(time.Since(began)))
	heard, err := t.reconnect(ctx)
	if err != nil {
		return fmt.Errorf("after all were restarted: %w", err)
	}
	t.startBeats(ctx)
	t.tell("  all sessions renewed", "%s", seconds(time.Since(began)))
	t.tell("  time spent reattaching and renewing", "%s", seconds(heard))
	gap, _ := t.probe.gap()
	t.tell("  longest time without a grant", "%s", seconds(gap))
	return t.whole(ctx)
}

// settle waits long enough for whoever was not heard by the new leader to be
// suspected, and looks once more.
func (t *trial) settle(ctx context.Context) error {
	t.doing("waiting TTL/8, after which the leader suspects silent sessions")
	if err := testbed.Wait(ctx, t.ttl/8+time.Second); err != nil {
		return err
	}
	if err := t.beatsMissed(); err != nil {
		return err
	}
	return t.whole(ctx)
}
