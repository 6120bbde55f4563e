package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"holdfast/bench/internal/testbed"
	"holdfast/engine/cluster"
)

// trial is one run of all measurements on one cluster.
type trial struct {
	settings
	figures
	fleet *testbed.Cluster
	lines []*line
	probe *probe
	dir   string

	held, passes int           // progress of fillTo
	filling      time.Duration // spent in timeFill
	summary      summary

	// took is what the leader's death cost.
	took struct{ elected, heard time.Duration }

	beating sync.WaitGroup
	beats   context.CancelFunc
	missed  chan error // of a keepalive; has room for one
}

func (t *trial) close() {
	t.pauseBeats()
	for _, l := range t.lines {
		l.disconnect()
	}
	if t.probe != nil {
		t.probe.close()
	}
}

func (t *trial) run(ctx context.Context) error {
	if err := runSteps(ctx, t.found, t.grow, t.weigh, t.rest, t.snapshot, t.restartFollower); err != nil || t.short {
		return err
	}
	return runSteps(ctx, t.hash, t.regrowFollower, t.killLeader, t.backup, t.restartAll, t.weigh, t.settle)
}

// A step is one stage of a trial.
type step = func(context.Context) error

func runSteps(ctx context.Context, steps ...step) error {
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (t *trial) found(ctx context.Context) error {
	t.doing("starting three nodes")
	if err := t.fleet.Start(ctx, t.fleet.Nodes...); err != nil {
		return err
	}
	if t.pprof {
		for _, n := range t.fleet.Nodes {
			t.doing("%s: pid %d, http://%s/debug/pprof/", n.Name, n.Process().PID(), n.Client)
		}
	}
	var err error
	t.probe, err = startProbe(ctx, t.fleet.Endpoints(), t.ttl)
	return err
}

// eachLine does something on all lines at once.
func (t *trial) eachLine(do func(l *line) error) error {
	failed := make(chan error, len(t.lines))
	for _, l := range t.lines {
		go func() { failed <- do(l) }()
	}
	var all error
	for range t.lines {
		all = errors.Join(all, <-failed)
	}
	return all
}

func (t *trial) newLine(number, sessions int) *line {
	return newLine(number, sessions, t.ttl, strings.Split(t.fleet.Endpoints(), ","), func(why error) { t.doing("connection %d: %v; reconnecting", number, why) })
}

// share returns connection i's part of total.
func (t *trial) share(total, i int) int { return (total + i) / t.settings.lines }

// openSessions opens the sessions and starts their keepalives.
func (t *trial) openSessions(ctx context.Context) error {
	for i := range t.settings.lines {
		t.lines = append(t.lines, t.newLine(i, t.share(t.sessions, i)))
	}
	if err := t.eachLine(func(l *line) error { return l.connect(ctx) }); err != nil {
		return err
	}
	t.doing("opening %d sessions on %d connections", t.sessions, len(t.lines))
	began := time.Now()
	if err := t.eachLine(func(l *line) error { return l.persist(ctx, func() error { return l.open(ctx) }) }); err != nil {
		return fmt.Errorf("opening sessions: %w", err)
	}
	took := time.Since(began)
	t.tell("sessions opened", "%d in %s, %.0f/s", t.sessions, seconds(took), float64(t.sessions)/took.Seconds())
	t.startBeats(ctx)
	return nil
}

// fillTo acquires locks, one per session in each pass, until total are held.
func (t *trial) fillTo(total int) step {
	return func(ctx context.Context) error {
		t.probe.reset()
		began, added := time.Now(), total-t.held
		for t.held < total {
			count := min(total-t.held, t.sessions)
			t.passes++
			if err := t.eachLine(func(l *line) error {
				return l.persist(ctx, func() error { return l.acquire(ctx, t.passes, t.share(count, l.number)) })
			}); err != nil {
				return fmt.Errorf("acquiring: %w", err)
			}
			t.held += count
			t.doing("%d of %d locks are held", t.held, t.locks)
		}
		took := time.Since(began)
		t.tell("locks acquired", "%d in %s, %.0f/s", added, seconds(took), float64(added)/took.Seconds())
		gap, _ := t.probe.gap()
		t.tell("  longest time without a grant", "%s", seconds(gap))
		return t.beatsMissed()
	}
}

// startBeats keeps all sessions alive, as clients do.
func (t *trial) startBeats(ctx context.Context) {
	ctx, t.beats = context.WithCancel(ctx)
	t.missed = make(chan error, 1)
	for _, l := range t.lines {
		t.beating.Go(func() {
			tick := time.NewTicker(t.ttl / 6)
			defer tick.Stop()
			for {
				select {
				case <-tick.C:
				case <-ctx.Done():
					return
				}
				if err := l.persist(ctx, func() error { return l.keepAlive(ctx) }); err != nil && ctx.Err() == nil {
					select {
					case t.missed <- fmt.Errorf("connection %d: %w", l.number, err):
					default:
					}
					return
				}
			}
		})
	}
}

func (t *trial) pauseBeats() {
	if t.beats != nil {
		t.beats()
		t.beating.Wait()
		t.beats = nil
	}
}

// beatsMissed is what went wrong with a keepalive.
func (t *trial) beatsMissed() error {
	select {
	case err := <-t.missed:
		return fmt.Errorf("keeping the sessions alive: %w", err)
	default:
		return nil
	}
}

// weigh tells what each node takes.
func (t *trial) weigh(ctx context.Context) error {
	for _, n := range t.fleet.Nodes {
		st, err := n.Status(ctx)
		if err != nil {
			return err
		}
		m, err := n.Metrics(ctx)
		if err != nil {
			return err
		}
		rss, most, err := testbed.ReadMemory(n.Process().PID())
		if err != nil {
			return err
		}
		t.tell(n.Name+", "+st.Role, "%s resident (peak %s), Go heap %s in use; %d sessions, %d locks",
			megabytes(float64(rss)), megabytes(float64(most)), megabytes(m["go_memstats_heap_inuse_bytes"]), st.Sessions, st.Locks)
	}
	began := time.Now()
	if err := t.eachLine(func(l *line) error { return l.persist(ctx, func() error { return l.keepAlive(ctx) }) }); err != nil {
		return fmt.Errorf("sending keepalives: %w", err)
	}
	t.tell("one keepalive per session", "%s, %.0f/s", seconds(time.Since(began)), float64(t.sessions)/time.Since(began).Seconds())
	return nil
}

// hash compares the states of all nodes, and tells what that costs.
func (t *trial) hash(ctx context.Context) error {
	t.doing("hashing the state of each node")
	var took time.Duration
	var differ bool
	_, err := t.await(ctx, time.Now(), "the hashes", func() bool {
		seen := map[uint64]string{}
		for _, n := range t.fleet.Nodes {
			began := time.Now()
			st, err := n.StatusWithHash(ctx)
			if err != nil {
				return false
			}
			took = time.Since(began)
			if other, ok := seen[st.AppliedIndex]; ok && other != st.StateHash {
				differ = true
			}
			seen[st.AppliedIndex] = st.StateHash
		}
		return true
	})
	if differ {
		return errors.New("two nodes have different states at the same index")
	}
	t.tell("hash of one node's state", "%s", seconds(took))
	return err
}

const (
	snapshotsTaken = "holdfast_snapshots_total"
	churnValue     = 4096
	// churnRounds of 64 values are a little more than the 64 MiB of log that start a snapshot.
	churnRounds = 264
)

// snapshot logs so much that each node writes a snapshot of the full state. The writes
// are paced and then stop, so that the probe waits for the snapshot and not for them.
func (t *trial) snapshot(ctx context.Context) error {
	t.doing("writing until each node has taken a snapshot")
	before := map[*node]float64{}
	for _, n := range t.fleet.Nodes {
		m, err := n.Metrics(ctx)
		if err != nil {
			return err
		}
		before[n] = m[snapshotsTaken]
	}
	c := t.newLine(len(t.lines), 64)
	if err := c.connect(ctx); err != nil {
		return err
	}
	defer c.disconnect()
	if err := c.persist(ctx, func() error { return c.open(ctx) }); err != nil {
		return err
	}
	t.probe.reset()
	began := time.Now()
	taken := map[*node]bool{}
	for n := uint64(1); len(taken) < len(t.fleet.Nodes); n++ {
		if n > 6000 {
			return errors.New("no snapshot was taken")
		}
		err := testbed.Wait(ctx, 20*time.Millisecond)
		if err == nil && n <= churnRounds {
			err = c.persist(ctx, func() error { return c.churn(ctx, n) })
		}
		if err != nil {
			return fmt.Errorf("writing: %w", err)
		}
		if n%10 != 0 {
			continue
		}
		for _, node := range t.fleet.Nodes {
			m, err := node.Metrics(ctx)
			if err != nil {
				return err
			}
			if m[snapshotsTaken] > before[node] {
				taken[node] = true
			}
		}
	}
	gap, grants := t.probe.gap()
	t.summary.snapshotPause = gap
	t.tell("time until every node had a snapshot", "%s, in which the probe had %d grants", seconds(time.Since(began)), grants)
	t.tell("  longest time without a grant", "%s", seconds(gap))
	for _, n := range t.fleet.Nodes {
		m, err := n.Metrics(ctx)
		if err != nil {
			return err
		}
		rss, most, err := testbed.ReadMemory(n.Process().PID())
		if err != nil {
			return err
		}
		t.tell("  "+n.Name, "snapshot of %s; mean time to encode %s, to write %s; loop iterations over 0.2 s: %.0f; %s resident (peak %s)",
			megabytes(float64(snapshotBytes(n))), mean(m, "encode"), mean(m, "write"), longTurns(m), megabytes(float64(rss)), megabytes(float64(most)))
	}
	if err := c.persist(ctx, func() error { return c.endAll(ctx) }); err != nil {
		return err
	}
	return t.beatsMissed()
}

// mean is what one step of a snapshot took on average.
func mean(m map[string]float64, step string) string {
	const name = "holdfast_snapshot_duration_seconds"
	n := m[name+`_count{step="`+step+`"}`]
	if n == 0 {
		return "–"
	}
	return seconds(time.Duration(m[name+`_sum{step="`+step+`"}`] / n * float64(time.Second)))
}

// longTurns counts the turns of a node's loop that took long.
func longTurns(m map[string]float64) float64 {
	const name = "holdfast_loop_turn_duration_seconds"
	return m[name+"_count"] - m[name+`_bucket{le="0.2048"}`]
}

// restartFollower kills a follower and starts it again.
func (t *trial) restartFollower(ctx context.Context) error {
	lead, _, err := t.fleet.Leader(ctx)
	if err != nil {
		return err
	}
	n := t.fleet.Others(lead)[0]
	t.doing("killing and restarting follower %s", n.Name)
	n.Kill()
	began := time.Now()
	if err := n.Start(); err != nil {
		return err
	}
	took, err := t.await(ctx, began, "the follower to be ready with all locks", func() bool {
		st, err := n.Status(ctx)
		return err == nil && st.Ready && int(st.Locks) >= t.held
	})
	if err != nil {
		return err
	}
	t.summary.restart.Value = took.Seconds()
	t.tell("follower restart after kill -9", "%s", seconds(took))
	return t.beatsMissed()
}

// regrowFollower lets a follower start without its log and snapshots: it keeps
// who it is by joining as a new member.
func (t *trial) regrowFollower(ctx context.Context) error {
	lead, _, err := t.fleet.Leader(ctx)
	if err != nil {
		return err
	}
	old := t.fleet.Others(lead)[0]
	t.doing("replacing %s with an empty member", old.Name)
	old.Kill()
	var peers []string
	for _, n := range t.fleet.Others(old) {
		peers = append(peers, n.Peer)
	}
	command := func(args ...string) error {
		text, err := exec.CommandContext(ctx, t.binary, append([]string{"cluster"}, append(args, "--server", lead.Client)...)...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("cluster %s: %w: %s", args[0], err, text)
		}
		return nil
	}
	if err := command("remove", old.Name); err != nil {
		return err
	}
	if err := os.RemoveAll(old.Dir); err != nil {
		return err
	}
	old.Name, old.Dir = old.Name+"-new", filepath.Join(t.dir, old.Name+"-new")
	old.InitialCluster, old.Flags = "", append(old.Flags, "--join", strings.Join(peers, ","))
	t.probe.reset()
	began := time.Now()
	if err := old.Start(); err != nil {
		return err
	}
	var refused error // until it listens
	if _, err := t.await(ctx, began, "the new member", func() bool {
		refused = command("add", old.Name, "--peer", old.Peer)
		return refused == nil || time.Since(began) > time.Minute
	}); err != nil || refused != nil {
		return errors.Join(err, refused)
	}
	if _, err := old.AwaitReady(ctx, 0); err != nil {
		return err
	}
	took := time.Since(began)
	caught, err := t.await(ctx, began, "the new member to catch up", func() bool {
		a, err := lead.Status(ctx)
		b, err2 := old.Status(ctx)
		return err == nil && err2 == nil && b.Sessions == a.Sessions && b.Locks == a.Locks
	})
	if err != nil {
		return err
	}
	voter, err := t.await(ctx, began, "the new member's vote", func() bool {
		st, err := t.probe.client.ClusterStatus(ctx, cluster.ClusterStatusOptions{})
		return err == nil && !slices.ContainsFunc(st.Members, func(m cluster.Member) bool { return m.Learner })
	})
	if err != nil {
		return err
	}
	gap, _ := t.probe.gap()
	t.tell("member replacement", "ready after %s; caught up from a snapshot of %s after %s; voting after %s",
		seconds(took), megabytes(float64(snapshotBytes(old))), seconds(caught), seconds(voter))
	t.tell("  longest time without a grant", "%s", seconds(gap))
	return t.beatsMissed()
}
