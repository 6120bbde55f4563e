package compat

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/client/locker"
	"holdfast/internal/server"
	"holdfast/internal/state/core"
	"holdfast/internal/testkit/testwait"
)

// populateRuns logs each command of cluster version 7, and leaves a run with each outcome.
func populateRuns(t *testing.T, s *server.Server, lock string) {
	ctx, c := t.Context(), connect(t, s, "")
	start := func(o cluster.AcquireOptions) *holdfast.Grant {
		return must(c.Acquire(ctx, lock, o, locker.ReportsOutcome))(t)
	}
	check(t, start(cluster.AcquireOptions{OnceFor: "forgotten", Remember: time.Second}).Release(ctx))
	check(t, start(cluster.AcquireOptions{OnceFor: "succeeded"}).Release(ctx))
	testwait.Until(t, "the run to be forgotten", func() bool { return len(must(c.Get(ctx, lock, cluster.GetOptions{}))(t).Runs) == 1 })
	for range 2 {
		check(t, start(cluster.AcquireOptions{OnceFor: "failed", RetryFailed: true}).Release(ctx, holdfast.Failed()))
	}
	check(t, start(cluster.AcquireOptions{OnceFor: "cleared"}).Release(ctx))
	must(c.ClearRun(ctx, lock, "cleared", "operator"))(t)
	lost := start(cluster.AcquireOptions{OnceFor: "lost"})
	must(c.Revoke(ctx, lock, lost.Token().Number, cluster.RevokeOptions{Now: true, By: "operator"}))(t)
	_ = lost.Release(ctx) // it may report the loss

	holder := must(cluster.Dial(ctx, s.Addr(), &cluster.Options{TTL: time.Hour, Label: "detached", Host: "host"}))(t)
	job := cluster.AcquireOptions{OnceFor: "running"}
	running := must(holder.Acquire(ctx, lock+"-detached", job, locker.ReportsOutcome, holdfast.UntilClose()))(t)
	check(t, holder.Detach(ctx, running, 23*time.Hour))
	check(t, holder.Close(ctx))
}

// describeRuns lists the runs of the lock of each phase that has this suffix.
func describeRuns(t *testing.T, c *cluster.Client, suffix string) string {
	var b strings.Builder
	for _, phase := range phases {
		for _, r := range must(c.Get(t.Context(), phase+suffix, cluster.GetOptions{}))(t).Runs {
			fmt.Fprintf(&b, "%s %s %s attempts=%d grant=%d by=%s,%s started=%d\n", phase, r.Key, r.Outcome, r.Attempts, r.Grant, r.Label, r.Host, r.Started.UnixMilli())
		}
	}
	return b.String()
}

// describeDetached lists the runs in progress, and the sessions with their TTLs.
func describeDetached(t *testing.T, c *cluster.Client) string {
	text := describeRuns(t, c, "-detached")
	stateOf(t, takeBackup(t, c)).EachSessionTiming(func(s core.SessionTiming) bool {
		text += fmt.Sprintf("session %d ttl=%s\n", s.ID, s.TTL)
		return true
	})
	return text
}

func TestFixtureVersion7(t *testing.T) { withJobs.andLater(t, testFixtureVersion7) }

func testFixtureVersion7(t *testing.T, r release) {
	dir := r.fixtureDir(t, "server-v7", func(dir string) {
		data := filepath.Join(dir, "data")
		s := serve(t, data)
		c := connect(t, s, "")
		populateRuns(t, s, phases[0])
		forceSnapshot(t, c, data)
		populateRuns(t, s, phases[1])
		writeFiles(t, dir, map[string]string{"backup": takeBackup(t, c), "runs": describeRuns(t, c, ""), "detached": describeDetached(t, c)})
		check(t, s.Stop(t.Context()))
	})
	remembers := func(t *testing.T, c *cluster.Client) {
		wantText(t, describeRuns(t, c, ""), readFile(t, dir, "runs"))
		for _, lock := range phases {
			if _, err := c.Acquire(t.Context(), lock, cluster.AcquireOptions{OnceFor: "succeeded"}, locker.ReportsOutcome); cluster.RunOf(err) == nil {
				t.Errorf("a key of %s that has run: %v", lock, err)
			}
			for _, key := range []string{"failed", "cleared", "forgotten"} {
				check(t, must(c.Acquire(t.Context(), lock, cluster.AcquireOptions{OnceFor: key, RetryFailed: true}, locker.ReportsOutcome))(t).Release(t.Context()))
			}
		}
	}
	t.Run("data directory", func(t *testing.T) {
		c := connect(t, serve(t, filepath.Join(dir, "data")), "")
		wantText(t, describeDetached(t, c), readFile(t, dir, "detached"))
		remembers(t, c)
	})
	t.Run("backup", func(t *testing.T) {
		remembers(t, connect(t, serve(t, restore(t, readFile(t, dir, "backup"), t.TempDir())), ""))
	})
}
