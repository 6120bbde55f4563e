//go:build integration

package compat

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"holdfast"
	"holdfast/driver"
	"holdfast/engine/cluster"
	"holdfast/engine/pglock"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testwait"
)

// TestUpgradeToConfirmedRuns adds runs of both releases' clients in each mix of members.
func TestUpgradeToConfirmedRuns(t *testing.T) {
	ctx, released, current := t.Context(), withSchedules.binary(t), testbin.Holdfast(t)
	members := startMembers(t, released, false)
	servers := members.Endpoints()
	c := must(cluster.Dial(ctx, servers, &cluster.Options{TTL: time.Hour, OpenTimeout: time.Minute}))(t)
	t.Cleanup(func() { _ = c.Close(context.Background()) })
	testwait.Until(t, "cluster version 9", func() bool { return driver.KindOf(c.RetireJob(ctx, "none", "test")) == driver.NotFound })
	populateSchedules(t, c, "old/")
	spanning := must(c.Acquire(ctx, "spanning", cluster.AcquireOptions{OnceFor: "k"}))(t)
	oldJobs := func() string { before, _, _ := strings.Cut(describeJobs(t, c), "spanning"); return before }
	before, twoLines := oldJobs(), cluster.Schedule{Cron: "@daily; @weekly", Grace: time.Hour}
	scheduled := func(name string) string {
		return string(run(t, nil, current, "run", name, "--schedule", "@yearly", "--ttl", "1m", "--server", servers, "--", "echo", "ran"))
	}
	for i, m := range members.Nodes {
		name := fmt.Sprint("step/", i)
		wantText(t, scheduled(name)+scheduled(name), "ran\n")
		run(t, nil, released, "run", name, "--once-for", "released", "--ttl", "1m", "--server", servers, "--", "true")
		run(t, nil, current, "job", "set", "step/plain", "--schedule", "@daily", "--server", servers)
		if _, _, err := c.SetJob(ctx, "two lines", twoLines, "test"); err == nil {
			t.Errorf("%s would misread a schedule that was accepted before its upgrade", m.Name)
		}
		run(t, nil, current, "cluster", "status", "--hash", "--server", servers)
		check(t, m.StopWith(syscall.SIGTERM))
		m.Command[0] = current
		check(t, m.Start())
		check(t, m.Await("a leadership transfer", func() bool {
			_, err := c.TransferLeadership(ctx, m.Name, 0, "test")
			return err == nil
		}))
	}
	testwait.Until(t, "cluster version 10", func() bool { _, _, err := c.SetJob(ctx, "two lines", twoLines, "test"); return err == nil })
	wantText(t, oldJobs(), before)
	for i := range members.Nodes {
		name := fmt.Sprint("step/", i)
		wantText(t, scheduled(name), "")
		if _, err := c.Acquire(ctx, name, cluster.AcquireOptions{OnceFor: "released"}); cluster.RunOf(err) == nil {
			t.Errorf("the released client's key of %s: %v", name, err)
		}
	}
	check(t, spanning.Release(ctx, holdfast.Failed()))
	if _, err := c.Acquire(ctx, "spanning", cluster.AcquireOptions{OnceFor: "k"}); cluster.RunOf(err) == nil {
		t.Errorf("the key that was running during the upgrade: %v", err)
	}
	if jobs := string(run(t, nil, released, "job", "list", "step/", "--server", servers)); strings.Count(jobs, "@yearly") != len(members.Nodes) {
		t.Errorf("the released client lists:\n%s", jobs)
	}
	run(t, nil, current, "cluster", "status", "--hash", "--server", servers)
}

func TestReleasedEngineBesideRuns(t *testing.T) {
	withSchedules.programsFrom(t, testReleasedEngineBesideRuns)
}

func testReleasedEngineBesideRuns(t *testing.T, r release) {
	ctx, dsn := t.Context(), pgtest.Shared(t).Database(t)
	released := func() error {
		return exec.CommandContext(ctx, r.binary(t), "run", "job", "--no-wait", "--ttl", "1m", "--engine", dsn, "--", "true").Run()
	}
	check(t, released())
	l := must(pglock.New(ctx, openDB(t, "pgx", dsn), &pglock.Options{Options: holdfast.Options{TTL: time.Hour}}))(t)
	t.Cleanup(func() { _ = l.Close(context.Background()) })
	g := must(l.Acquire(ctx, "job", pglock.OnceFor("k", nil)))(t)
	if busy, ok := errors.AsType[*exec.ExitError](released()); !ok || busy.ExitCode() != 75 {
		t.Errorf("the released client during a run: %v", busy)
	}
	check(t, g.Release(ctx))
	check(t, released())
	if _, err := l.Acquire(ctx, "job", pglock.OnceFor("k", nil)); pglock.RunOf(err) == nil {
		t.Errorf("the key after the released client's grant: %v", err)
	}
}
