//go:build integration

package pgoperator_test

import (
	"errors"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/fence"
	"holdfast/internal/testkit/testutil"
)

// The holder may need a whole TTL to stop, and renews its session meanwhile.
func TestRevokedGrantOutlastsKeepalives(t *testing.T) {
	t.Parallel()
	d, ctx := newDatabase(t), t.Context()
	g := d.acquire(d.open("postgres", ""), "k")
	defer func() { _ = g.Release(ctx) }() // it is lost
	revoked := testutil.Must(d.Revoke(ctx, "job", g.Token().Number, cluster.RevokeOptions{}))(t)
	if revoked.Token.Mode != fence.Revocation {
		t.Errorf("got %v, want a revocation token", revoked.Token)
	}
	for range 3 {
		d.exec(`SELECT @.holdfast_keepalive(id) FROM @.holdfast_session`)
	}
	if _, err := d.open("postgres", "").Fenced.TryAcquire(ctx, "job"); !errors.Is(err, holdfast.ErrBusy) {
		t.Errorf("got %v while the holder may be stopping", err)
	}
}

// A maximum hold is stored as a later revocation, which the operator's must replace.
func TestRevocationDoesNotWaitForTheMaximumHold(t *testing.T) {
	t.Parallel()
	d, ctx := newDatabase(t), t.Context()
	limit := holdfast.MaxHold(time.Hour)
	g := testutil.Must(d.open("postgres", "").Fenced.Acquire(ctx, "job", limit))(t)
	defer func() { _ = g.Release(ctx) }() // it is lost
	testutil.Must(d.Revoke(ctx, "job", g.Token().Number, cluster.RevokeOptions{}))(t)
	lock := testutil.Must(d.Get(ctx, "job", cluster.GetOptions{}))(t)
	if len(lock.Holders) != 1 || lock.Holders[0].RevokeWhy != "operator" {
		t.Errorf("got %+v, want a holder that an operator has revoked", lock.Holders)
	}
}

// A repeated revoke was reported like the first, and "since" was worked out anew from each read.
func TestRepeatedRevocationChangesNothing(t *testing.T) {
	t.Parallel()
	d, ctx := newDatabase(t), t.Context()
	g := d.acquire(d.open("postgres", ""), "k")
	defer func() { _ = g.Release(ctx) }() // it is lost
	holder := func() cluster.Holder { return testutil.Must(d.Get(ctx, "job", cluster.GetOptions{}))(t).Holders[0] }
	since := holder().Since
	for _, by := range []string{"ann", "bob"} {
		got := testutil.Must(d.Revoke(ctx, "job", g.Token().Number, cluster.RevokeOptions{By: by}))(t)
		if got.Unchanged != (by == "bob") {
			t.Errorf("the call of %s: got %+v", by, got)
		}
	}
	if h := holder(); h.RevokeBy != "ann" || since.IsZero() || !h.Since.Equal(since) {
		t.Errorf("got %+v, want one that ann has revoked, and that holds since %v", h, since)
	}
}
