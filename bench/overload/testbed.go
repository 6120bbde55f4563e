package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/harness/localcluster"
	"holdfast/internal/harness/proc"
	"holdfast/wire"
	pb "holdfast/wire/holdfastv1"
)

// testbed is the cluster and the healthy holders of one scenario.
type testbed struct {
	scenario string
	cluster  *localcluster.Cluster
	leader   *localcluster.Node
	grants   []*holdfast.Grant
	cleanups []func()
}

func (b *testbed) close() {
	for _, cleanup := range slices.Backward(b.cleanups) {
		cleanup()
	}
}

// start runs the members and waits for a leader.
func (b *testbed) start(ctx context.Context) error {
	dir, err := os.MkdirTemp("", "holdfast-overload-")
	if err != nil {
		return err
	}
	b.cleanups = append(b.cleanups, func() { os.RemoveAll(dir) })
	b.cluster, err = localcluster.Start(ctx, localcluster.Config{
		Size: *nodes, Dir: dir, Command: []string{*binary, "serve"}, Flags: []string{"--log-level", "error"},
		Prepare: func(_ int, n *localcluster.Node) error { n.LogWriter = os.Stderr; return nil },
	})
	if err != nil {
		return err
	}
	b.cleanups = append(b.cleanups, b.cluster.Close)
	b.leader, _, err = b.cluster.Leader(ctx)
	return err
}

// hold starts the holders, each with its own client.
func (b *testbed) hold(ctx context.Context) error {
	for i := range holders {
		c, err := cluster.Dial(ctx, b.leader.Client, &cluster.Options{TTL: ttl, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			return err
		}
		b.cleanups = append(b.cleanups, func() { _ = c.Close(ctx) })
		g, err := c.Locker().Acquire(ctx, fmt.Sprint("held/", i))
		if err != nil {
			return err
		}
		b.grants = append(b.grants, g)
	}
	return nil
}

func (b *testbed) lost() (n int) {
	for _, g := range b.grants {
		if g.Context().Err() != nil {
			n++
		}
	}
	return n
}

// startLoad runs this program as the load generator. stop returns its summary.
func (b *testbed) startLoad(ctx context.Context, target *localcluster.Node) (stop func() string, err error) {
	cmd := exec.CommandContext(ctx, "/proc/self/exe", "-run", b.scenario, "-load", target.Client)
	cmd.Stderr = os.Stderr
	load, in, out, err := proc.StartPiped(cmd)
	if err != nil {
		return nil, err
	}
	lines := bufio.NewScanner(out)
	if !lines.Scan() {
		in.Close()
		out.Close()
		return nil, fmt.Errorf("starting the load: %w", load.Wait())
	}
	return func() string {
		in.Close()
		lines.Scan()
		out.Close()
		_ = load.Wait() // it prints its own errors
		return lines.Text()
	}, nil
}

// peakMB returns the highest resident memory that any member has had.
func (b *testbed) peakMB() (peak int, err error) {
	for _, m := range b.cluster.Nodes {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", m.Process().PID()))
		kib := numberAfter(status, "VmHWM:")
		if kib == 0 {
			return 0, errors.Join(errors.New("a member's peak memory is unknown"), err)
		}
		peak = max(peak, kib*1024/1e6)
	}
	return peak, nil
}

// streams returns the number of the leader's session streams, or 0 if that is unknown.
func (b *testbed) streams(ctx context.Context) int {
	metrics, _ := b.leader.Metrics(ctx)
	return int(metrics["holdfast_streams"])
}

func numberAfter(text []byte, label string) (n int) {
	_, rest, _ := strings.Cut(string(text), label)
	_, _ = fmt.Sscan(rest, &n)
	return n
}

// acquire waits for the contended lock with a session that is never renewed.
func (b *testbed) acquire(ctx context.Context, ttl time.Duration) error {
	rpc := b.leader.RPC()
	s, err := rpc.OpenSession(ctx, connect.NewRequest(&pb.OpenSessionRequest{TtlMs: wire.Millis(ttl)}))
	if err != nil {
		return err
	}
	ref := &pb.SessionRef{Id: s.Msg.GetSessionId(), Secret: s.Msg.GetSecret()}
	_, err = rpc.Acquire(ctx, connect.NewRequest(&pb.AcquireRequest{Session: ref, Request: &pb.RequestID{N: 1}, Lock: "contended", WaitForever: true}))
	return err
}
