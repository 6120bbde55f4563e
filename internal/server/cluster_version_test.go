//go:build integration

package server

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"holdfast/internal/driver"
	"holdfast/internal/server/node"
	"holdfast/internal/state/core"
	"holdfast/internal/testkit/virtual"
)

const (
	tooOld       = core.LowestVersion - 1
	tooOldRemedy = "upgrade all members to 0.15.0 first, or stop all members and start them all on this release"
)

func pretendTooOld(c *node.Config) { c.Hooks.Supports = tooOld }

func (m *rigNode) upgrade() {
	m.stop()
	m.cfg.Hooks.Supports = 0
}

func (m *rigNode) awaitLowestVersion() {
	m.rig.t.Helper()
	eventually(m.rig.t, rigName(m.i)+" to be ready", func() bool { return m.node.Status().Ready })
	if got := m.node.Status().Version; got < core.LowestVersion {
		m.rig.t.Fatalf("%s is ready at version %d", rigName(m.i), got)
	}
}

func TestTooOldPeersAreRefused(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newCluster(t, 3, pretendTooOld)
		session := r.open("holder", time.Hour)
		first, second, last := r.nodes[0], r.nodes[1], r.nodes[2]

		first.upgrade()
		r.start(first)
		first.says("the caller supports cluster versions up to 9, but this release needs 12: " + tooOldRemedy)
		first.says(":7434 supports cluster versions up to 9, but this release needs 12: " + tooOldRemedy)
		second.says(tooOldRemedy)
		r.leaderAmong(second, last)
		before := r.acquire(session, 1, "a")
		if s := first.node.Status(); s.Ready || s.LeaderID != 0 {
			t.Fatalf("the upgraded member follows an old one: %+v", s)
		}

		second.upgrade()
		last.stop()
		r.start(second)
		first.awaitLowestVersion()
		last.upgrade()
		r.start(last)
		last.awaitLowestVersion()
		if after := r.acquire(session, 2, "b"); after.Number <= before.Number {
			t.Errorf("grant %d follows grant %d", after.Number, before.Number)
		}
		r.equal()
	})
}

func TestNoClusterIsFoundedWithATooOldNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newClusterRig(t, 3)
		pretendTooOld(&r.nodes[1].cfg)
		endOld := r.nodes[1].waitsFor("does not answer at")
		endNew := r.nodes[0].waitsFor(tooOldRemedy)
		for _, end := range []func() error{endOld, endNew} {
			if err := end(); !errors.Is(err, context.Canceled) {
				t.Errorf("the start ended with %v", err)
			}
		}
	})
}

func TestNodeDoesNotJoinATooOldCluster(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		beforeTheLastRelease := func(c *node.Config) { c.Hooks.Supports = core.RenewalVersion - 1 }
		end := newCluster(t, 3, beforeTheLastRelease).joiner().waitsFor(tooOldRemedy)
		if err := end(); !errors.Is(err, context.Canceled) {
			t.Errorf("the start ended with %v", err)
		}
	})
}

func TestNewClusterIsReadyWithoutOneFounder(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newClusterRig(t, 3)
		_, rest := r.drawIDs()
		dead := rest[0]
		started := r.diesHalfWay(dead, r.but(dead))
		for range 2 {
			if err := <-started; err != nil {
				t.Fatal(err)
			}
		}
		for _, m := range r.but(dead) {
			m.awaitLowestVersion()
		}
	})
}

func TestCallsAreRetriedBelowTheLowestVersion(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		// The node of a pretended release stays at its version, which the API must not serve.
		follower := startServers(t, 3, func(c *Config) { c.Hooks.Supports = tooOld })[1]
		for _, method := range []string{"OpenSession", "Put", "GetLock"} {
			status, body := follower.json(method, `{}`)
			if e := jsonError([]byte(body)); status != http.StatusServiceUnavailable || e.Kind != driver.Unavailable || e.Outcome != driver.No {
				t.Errorf("%s: %d %s", method, status, body)
			}
		}
		if status, body := follower.json("GetStatus", `{}`); status != http.StatusOK || !strings.Contains(body, "clusterVersion") {
			t.Errorf("GetStatus: %d %s", status, body)
		}
	})
}
