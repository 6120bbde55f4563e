//go:build integration

package pglock_test

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/pglock"
	"holdfast/internal/driver"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

// A keepalive reported only the revocations of grants that a poll had returned. The database counts
// the holder's time to stop from its first listing, so work could start when that time was over.
func TestRevocationThatOvertakesItsGrantIsRemembered(t *testing.T) {
	t.Parallel()
	script := testutil.Must(os.ReadFile("../../clients/conformance/testdata/late-grant.sql"))(t)
	for name, outlastsListing := range map[string]bool{"still listed": false, "no longer listed": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dsn := pgtest.Shared(t).Database(t)
			db := installed(t, dsn)
			testutil.Must(db.Exec(string(script)))(t)
			testutil.Must(db.Exec(`UPDATE late_grant SET outlasts_listing = $1`, outlastsListing))(t)
			o := patient
			o.TTL = 2 * time.Minute
			o.KeepaliveInterval = 100 * time.Millisecond
			o.CallTimeout = 10 * time.Second
			l := connect(t, dsn, o)
			err := l.Run(t.Context(), "billing", func(context.Context, *holdfast.Grant) error {
				t.Error("the work has started")
				return nil
			})
			if !errors.Is(err, holdfast.ErrLost) || !strings.Contains(err.Error(), "ann") {
				t.Errorf("got %v, want a revocation by ann", err)
			}
			testutil.Check(t, l.Run(t.Context(), "billing", succeed))
		})
	}
}

// The database lists an operator's revocation for a TTL, also after the release.
func TestRevocationIsForgottenWithItsRequest(t *testing.T) {
	t.Parallel()
	dsn := pgtest.Shared(t).Database(t)
	db := installed(t, dsn)
	e := testutil.Must(pglock.Engine(t.Context(), open(t, dsn), ""))(t)
	defer e.Close()
	s := testutil.Must(e.Open(t.Context(), driver.OpenRequest{TTL: time.Hour}))(t)
	g := testutil.Must(s.Acquire(t.Context(), driver.AcquireRequest{ID: driver.RequestID{N: 1}, Lock: "billing"}))(t)
	wantRevoked := func(want ...driver.Revocation) {
		t.Helper()
		if got := testutil.Must(s.Keepalive(t.Context()))(t).Revoked; !slices.Equal(got, want) {
			t.Errorf("got the revocations %+v, want %+v", got, want)
		}
	}
	testutil.Must(db.Exec(`SELECT holdfast.holdfast_revoke('billing', $1, 'ann', false)`, g.Token.Number))(t)
	wantRevoked(driver.Revocation{Grant: g.ID, Cause: "operator", By: "ann"})
	testutil.Check(t, s.Release(t.Context(), driver.ReleaseRequest{Grant: g.ID}))
	wantRevoked()
}
