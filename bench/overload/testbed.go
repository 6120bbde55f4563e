package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/harness/port"
	"holdfast/wire"
	pb "holdfast/wire/holdfastv1"
	"holdfast/wire/holdfastv1/holdfastv1connect"
)

// testbed is the cluster and the healthy holders of one scenario.
type testbed struct {
	scenario string
	members  []*member
	leader   *member
	grants   []*holdfast.Grant
	cleanups []func()
}

type member struct {
	addr string
	cmd  *exec.Cmd
	rpc  holdfastv1connect.LockServiceClient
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
	addrs, free, err := port.Reserve(2 * *nodes)
	if err != nil {
		return err
	}
	b.cleanups = append(b.cleanups, free)
	var peers []string
	for i, addr := range addrs[:*nodes] {
		peers = append(peers, fmt.Sprintf("n%d=%s", i, addr))
	}
	for i := range *nodes {
		name, addr := fmt.Sprint("n", i), addrs[*nodes+i]
		cmd := exec.Command(*binary, "serve", "--name", name, "--data", filepath.Join(dir, name), "--log-level", "error",
			"--listen", addr, "--peer-listen", addrs[i], "--initial-cluster", strings.Join(peers, ","))
		cmd.Stderr = os.Stderr
		if err := cmd.Start(); err != nil {
			return err
		}
		b.cleanups = append(b.cleanups, func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
		b.members = append(b.members, &member{addr, cmd, holdfastv1connect.NewLockServiceClient(http.DefaultClient, "http://"+addr)})
	}
	for b.leader == nil && sleep(ctx, 50*time.Millisecond) {
		for _, m := range b.members {
			if st, err := m.rpc.GetStatus(ctx, connect.NewRequest(&pb.GetStatusRequest{})); err == nil && st.Msg.GetRole() == "leader" {
				b.leader = m
			}
		}
	}
	return ctx.Err()
}

// hold starts the holders, each with its own client.
func (b *testbed) hold(ctx context.Context) error {
	for i := range holders {
		c, err := cluster.Dial(ctx, b.leader.addr, &cluster.Options{TTL: ttl, Logger: slog.New(slog.DiscardHandler)})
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
func (b *testbed) startLoad(ctx context.Context, target *member) (stop func() string, err error) {
	cmd := exec.CommandContext(ctx, "/proc/self/exe", "-run", b.scenario, "-load", target.addr)
	cmd.Stderr = os.Stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := cmp.Or(inErr, outErr); err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	lines := bufio.NewScanner(out)
	if !lines.Scan() {
		return nil, fmt.Errorf("starting the load: %w", cmd.Wait())
	}
	return func() string {
		in.Close()
		lines.Scan()
		_ = cmd.Wait() // it prints its own errors
		return lines.Text()
	}, nil
}

// peakMB returns the highest resident memory that any member has had.
func (b *testbed) peakMB() (peak int, err error) {
	for _, m := range b.members {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", m.cmd.Process.Pid))
		kib := numberAfter(status, "VmHWM:")
		if kib == 0 {
			return 0, errors.Join(errors.New("a member's peak memory is unknown"), err)
		}
		peak = max(peak, kib*1024/1e6)
	}
	return peak, nil
}

// streams returns the number of open session streams, or 0 if that is unknown.
func (m *member) streams() int {
	res, err := http.Get("http://" + m.addr + "/metrics")
	if err != nil {
		return 0
	}
	defer res.Body.Close()
	page, _ := io.ReadAll(res.Body)
	return numberAfter(page, "\nholdfast_streams ")
}

func numberAfter(text []byte, label string) (n int) {
	_, rest, _ := strings.Cut(string(text), label)
	_, _ = fmt.Sscan(rest, &n)
	return n
}

// acquire waits for the contended lock with a session that is never renewed.
func (m *member) acquire(ctx context.Context, ttl time.Duration) error {
	s, err := m.rpc.OpenSession(ctx, connect.NewRequest(&pb.OpenSessionRequest{TtlMs: wire.Millis(ttl)}))
	if err != nil {
		return err
	}
	ref := &pb.SessionRef{Id: s.Msg.GetSessionId(), Secret: s.Msg.GetSecret()}
	_, err = m.rpc.Acquire(ctx, connect.NewRequest(&pb.AcquireRequest{Session: ref, Request: &pb.RequestID{N: 1}, Lock: "contended", WaitForever: true}))
	return err
}
