package cluster

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"holdfast"
	"holdfast/internal/base/sleep"
	"holdfast/internal/server"
	"holdfast/internal/testkit/servertest"
	"holdfast/internal/testkit/virtual"
)

// The log's clock loses the time between its last entry and a change of leader. The times of day
// and some of the ages were worked out from that clock, so they moved with each change.
func TestTimesSurviveTheLossOfTheLeader(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		ctx, all := t.Context(), servertest.StartCluster(t)
		client := newClient(t, endpoints(all), &Options{TTL: time.Hour})
		locker := client.Locker()
		lost := must[*holdfast.Grant](t)(locker.Acquire(ctx, "a", holdfast.UntilClose()))
		must[*Revoked](t)(client.Revoke(ctx, "a", lost.Token().Number, RevokeOptions{Now: true}))
		_ = lost.Release(ctx) // it is lost
		held := must[*holdfast.Grant](t)(locker.Acquire(ctx, "a", holdfast.UntilClose()))
		began := time.Now()
		holder := func() Holder { return must[*Lock](t)(client.Get(ctx, "a", GetOptions{})).Holders[0] }
		since := holder().Since
		wantAge := func(what string, got time.Duration) {
			if want := time.Since(began); (got - want).Abs() > time.Second {
				t.Errorf("%s is %v, want %v", what, got, want)
			}
		}
		for range 2 {
			sleep.For(ctx, time.Minute)
			address := currentStream(t, client).Conn.Addr
			leader := slices.IndexFunc(all, func(s *servertest.Server) bool { return s.Addr() == address })
			// A leader that stops in a healthy cluster hands over its clock.
			for i := range all {
				all[(leader+1+i)%len(all)].Shutdown(t)
			}
			sleep.For(ctx, time.Minute)
			restartAll(t, all)

			h := holder()
			if since.IsZero() || !h.Since.Equal(since) {
				t.Errorf("the grant was made at %v, and now at %v", since, h.Since)
			}
			wantAge("the grant's age", h.Held)
			history := must[History](t)(client.History(ctx, "a"))
			wantAge("the loss's age in the events", history.Recent[0].Ago)
			for _, record := range history.Notable {
				wantAge("the loss's age in the record", record.Ago)
			}
		}
		if err := held.Release(ctx); err != nil {
			t.Fatal(err)
		}
		history := must[History](t)(client.History(ctx, "a"))
		for _, ended := range []EndedGrant{history.Recent[0], history.Notable[0]} {
			if !ended.Since.Equal(since) {
				t.Errorf("the grant was made at %v, and its record says %v", since, ended.Since)
			}
			wantAge("the length of the hold", *ended.Held)
		}
	})
}

// restartAll starts stopped members, which wait for each other.
func restartAll(t *testing.T, all []*servertest.Server) {
	var starting sync.WaitGroup
	for _, s := range all {
		starting.Go(func() { s.Restart(t) })
	}
	starting.Wait()
}

// A repeated "at once" was reported as an invalid token, and a repeated revoke like the first.
func TestRevokeSaysWhenItChangedNothing(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		ctx := t.Context()
		client := newClient(t, servertest.Start(t, server.Config{}).Addr(), &Options{TTL: time.Hour})
		g := must[*holdfast.Grant](t)(client.Locker().Acquire(ctx, "a", holdfast.UntilClose()))
		defer func() { _ = g.Release(ctx) }() // it is lost
		revoke := func(o RevokeOptions) (*Revoked, error) { return client.Revoke(ctx, "a", g.Token().Number, o) }
		first := must[*Revoked](t)(revoke(RevokeOptions{By: "ann"}))
		second := must[*Revoked](t)(revoke(RevokeOptions{By: "bob"}))
		freed := must[*Revoked](t)(revoke(RevokeOptions{By: "cy", Now: true}))
		if first.Unchanged || !second.Unchanged || second.Token != first.Token || freed.Unchanged {
			t.Errorf("got %+v, then %+v, then %+v", first, second, freed)
		}
		if _, err := revoke(RevokeOptions{By: "di", Now: true}); !errors.Is(err, holdfast.ErrNotHeld) {
			t.Errorf("got %v for a grant that has been freed", err)
		}
		history := must[History](t)(client.History(ctx, "a"))
		for _, ended := range []EndedGrant{history.Recent[0], history.Notable[0]} {
			if ended.By != "ann" || ended.FreedBy != "cy" {
				t.Errorf("revoked by %q and freed by %q, want ann and cy", ended.By, ended.FreedBy)
			}
		}
	})
}
