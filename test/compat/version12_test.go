package compat

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/fence"
	"holdfast/internal/client/locker"
	"holdfast/internal/state/core"
	"holdfast/internal/testkit/testwait"
)

// An idleGate only makes its holder confirm a run.
type idleGate struct{}

func (idleGate) Arm(context.Context, fence.Token) error { return nil }

// populateVersion12 logs each command of cluster version 12. It leaves a value that was published after
// its grant, and a run that its session has confirmed.
func populateVersion12(t *testing.T, c *cluster.Client, prefix string) {
	ctx, run := t.Context(), cluster.AcquireOptions{OnceFor: "k"}
	primary := must(c.Acquire(ctx, prefix+"primary", cluster.AcquireOptions{}, holdfast.UntilClose()))(t)
	check(t, c.Board().Put(ctx, prefix+"primary", primary.Token(), []byte("db7:5432")))
	must(c.Acquire(ctx, prefix+"confirmed", run, holdfast.Arm(idleGate{}), locker.ReportsOutcome))(t)
}

// describeGrantTimes lists the times of day of the grants, which the state's calendar fixes.
func describeGrantTimes(t *testing.T, c *cluster.Client) (text string) {
	for l, err := range c.List(t.Context(), "", cluster.ListOptions{}) {
		check(t, err)
		for _, h := range l.Holders {
			text += fmt.Sprintf("%s value=%q granted=%d\n", l.Name, l.Value, h.Since.UnixMilli())
		}
	}
	return text
}

func writeVersion12Fixture(t *testing.T, dir string) {
	data := filepath.Join(dir, "data")
	s := serve(t, data)
	c := connect(t, s, "")
	testwait.Until(t, "cluster version 12", func() bool {
		return stateOf(t, takeBackup(t, c)).Version() >= core.RenewalVersion
	})
	populateVersion12(t, c, phases[0]+"/")
	forceSnapshot(t, c, data)
	populateVersion12(t, c, phases[1]+"/")
	writeFiles(t, dir, map[string]string{"backup": takeBackup(t, c), "grants": describeGrantTimes(t, c)})
	check(t, s.Stop(t.Context()))
}

func TestFixtureVersion12(t *testing.T) { withPermits.andLater(t, testFixtureVersion12) }

func testFixtureVersion12(t *testing.T, r release) {
	dir := r.fixtureDir(t, "server-v12", func(dir string) { writeVersion12Fixture(t, dir) })
	// The value ends with its grant, and the confirmed run keeps its key.
	afterTheGrants := func(t *testing.T, c *cluster.Client) {
		ctx, run := t.Context(), cluster.AcquireOptions{OnceFor: "k"}
		for _, phase := range phases {
			must(c.Acquire(ctx, phase+"/primary", cluster.AcquireOptions{}, holdfast.UntilClose()))(t)
			if l := must(c.Get(ctx, phase+"/primary", cluster.GetOptions{}))(t); l.HasValue {
				t.Errorf("the value %q of %s has outlived its grant", l.Value, phase)
			}
			if _, err := c.Acquire(ctx, phase+"/confirmed", run, locker.ReportsOutcome); cluster.RunOf(err) == nil {
				t.Errorf("the confirmed key of %s: %v", phase, err)
			}
		}
	}
	t.Run("data directory", func(t *testing.T) {
		ctx, c := t.Context(), connect(t, serve(t, filepath.Join(dir, "data")), "")
		wantText(t, describeGrantTimes(t, c), readFile(t, dir, "grants"))
		for l, err := range c.List(ctx, "", cluster.ListOptions{}) {
			check(t, err)
			for _, h := range l.Holders {
				must(c.Revoke(ctx, l.Name, h.Token.Number, cluster.RevokeOptions{Now: true, By: "operator"}))(t)
			}
		}
		afterTheGrants(t, c)
	})
	t.Run("backup", func(t *testing.T) { // a restore ends all sessions
		afterTheGrants(t, connect(t, serve(t, restore(t, readFile(t, dir, "backup"), t.TempDir())), ""))
	})
}
