//go:build integration

package compat

import (
	"context"
	"fmt"
	"syscall"
	"testing"
	"time"

	"holdfast/driver"
	"holdfast/engine/cluster"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testwait"
	"holdfast/server/core"
)

// TestUpgradeToSchedules adds runs in each mix of releases, under an upgraded leader.
func TestUpgradeToSchedules(t *testing.T) {
	ctx, released, current := t.Context(), withMySQL.binary(t), testbin.Holdfast(t)
	members := startMembers(t, released, false)
	servers := members.Endpoints()
	c := must(cluster.Dial(ctx, servers, &cluster.Options{TTL: time.Hour, OpenTimeout: time.Minute}))(t)
	t.Cleanup(func() { _ = c.Close(context.Background()) })
	testwait.Until(t, "cluster version 8", func() bool { return c.CheckJobs(ctx, "test") == nil })
	populateExits(t, c, "job")
	keys, schedule := []string{"failed", "lost"}, cluster.Schedule{Every: time.Hour}
	for _, m := range members.Nodes {
		for range core.MaxRuns / 2 {
			keys = append(keys, fmt.Sprint(len(keys)))
			check(t, must(c.Acquire(ctx, "job", cluster.AcquireOptions{OnceFor: keys[len(keys)-1]}))(t).Release(ctx))
		}
		if _, _, err := c.SetJob(ctx, "job", schedule, "test"); driver.KindOf(err) != driver.Unsupported {
			t.Errorf("a declaration before the upgrade of %s: %v", m.Name, err)
		}
		run(t, nil, current, "lock", "get", "job", "--server", servers)
		run(t, nil, current, "cluster", "status", "--hash", "--server", servers)
		check(t, m.StopWith(syscall.SIGTERM))
		m.Command[0] = current
		check(t, m.Start())
		check(t, m.Await("a leadership transfer", func() bool {
			_, err := c.TransferLeadership(ctx, m.Name, 0, "test")
			return err == nil
		}))
	}
	var job *cluster.Job
	testwait.Until(t, "cluster version 9", func() bool {
		job, _, _ = c.SetJob(ctx, "job", schedule, "test")
		return job != nil
	})
	if job.FailedKeyCount != 2 || !job.NextDue.Equal(job.LastRun.Ended.Add(time.Hour)) {
		t.Errorf("the upgraded job is %+v", job)
	}
	for _, key := range keys {
		if _, err := c.Acquire(ctx, "job", cluster.AcquireOptions{OnceFor: key}); cluster.RunOf(err) == nil {
			t.Fatalf("key %s after the upgrade: %v", key, err)
		}
	}
	run(t, nil, released, "run", "job", "--once-for", "failed", "--retry-failed", "--server", servers, "--", "true")
	run(t, nil, current, "cluster", "status", "--hash", "--server", servers)
}
