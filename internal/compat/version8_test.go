//go:build integration

package compat

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"holdfast/engine/cluster"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testwait"
	"holdfast/server/core"
)

// TestUpgradeToArchivedRuns runs a job with a full history under every leader in each mix of
// releases. An upgraded member must neither archive a run nor log an exit before the others can.
func TestUpgradeToArchivedRuns(t *testing.T) {
	released, current := withJobs.binary(t), testbin.Holdfast(t)
	members, ctx := startMembers(t, released, false), t.Context()
	servers := members.Endpoints()
	c := must(cluster.Dial(ctx, servers, &cluster.Options{TTL: time.Hour, OpenTimeout: time.Minute}))(t)
	t.Cleanup(func() { _ = c.Close(context.Background()) })
	awaitVersion := func(version uint32) {
		for addr := range strings.SplitSeq(servers, ",") {
			caller := newJobCaller(t, addr, addr)
			testwait.Until(t, "the cluster version", func() bool { return caller.version() >= version })
		}
	}
	keys := 0
	runNext := func(n int) *cluster.Lock {
		for range n {
			keys++
			g := must(c.Acquire(ctx, "job", cluster.AcquireOptions{OnceFor: fmt.Sprint(keys)}))(t)
			check(t, c.SetExit(g, cluster.Exit{Signal: "SIGTERM"}))
			must(c.RenewDetached(ctx, must(c.SessionProof(g))(t), g.Token()))(t) // also has a new field
			check(t, g.Release(ctx))
		}
		return must(c.Get(ctx, "job", cluster.GetOptions{}))(t)
	}
	awaitVersion(core.JobsVersion)
	runNext(core.MaxRuns)
	for _, m := range members.Nodes {
		for _, leader := range members.Nodes {
			check(t, m.Await("a leadership transfer", func() bool {
				_, err := c.TransferLeadership(ctx, leader.Name, 0, "test")
				return err == nil
			}))
			if l := runNext(1); l.RunCount != core.MaxRuns || l.Runs[0].Outcome != cluster.RunSucceeded || l.Runs[0].Exit != nil {
				t.Fatalf("a mixed cluster has %d runs, the last %+v", l.RunCount, l.Runs[0])
			}
		}
		run(t, nil, current, "cluster", "status", "--hash", "--server", servers)
		check(t, m.StopWith(syscall.SIGTERM))
		m.Command[0] = current
		check(t, m.Start())
	}
	awaitVersion(core.ArchiveVersion)
	oldest := fmt.Sprint(keys - core.MaxRuns + 1)
	if l := runNext(5); l.RunCount != core.MaxRuns+5 || l.Runs[0].Exit == nil {
		t.Errorf("the upgraded cluster has %d runs, the last %+v", l.RunCount, l.Runs[0])
	}
	run(t, nil, current, "cluster", "status", "--hash", "--server", servers)
	run(t, nil, released, "run", "job", "--once-for", oldest, "--conflict-exit-code", "0", "--server", servers, "--", "false")
	run(t, nil, released, "backup", t.TempDir()+"/backup", "--server", servers)
}
