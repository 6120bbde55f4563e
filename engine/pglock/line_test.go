//go:build integration

package pglock

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"holdfast/internal/driver"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

// Only one waiter looks after a reconnection. The others would each have needed a regular look of their own.
func TestAStandInWhoseRequestWasLostWakesItsLine(t *testing.T) {
	b := newBell(t.Context(), "holdfast", nil, nil)
	var waiters []*waiter
	for ticket := range uint64(4) {
		w := b.expect(fmt.Sprintf("s.%d.1", ticket), "a", "")
		w.queued, w.ticket = ticket < 3, 2+ticket // the last has had no answer yet
		waiters = append(waiters, w)
	}
	rung := func() (places []int) {
		for place, w := range waiters {
			if len(w.rung) > 0 {
				places = append(places, place)
			}
		}
		return places
	}
	b.setHears(true)
	standIn := waiters[2]
	standIn.looksForAll = standIn.standsIn.Load()
	b.noteHolder(standIn, answer{State: "waiting", Ticket: standIn.ticket})
	if got := rung(); !slices.Equal(got, []int{2}) {
		t.Errorf("the waiters %v are rung, want only the newest that is queued", got)
	}
	b.noteHolder(standIn, answer{State: "waiting", Ticket: 2})
	if got := rung(); len(got) != len(waiters) {
		t.Errorf("after a lost request, the waiters %v are rung, want all", got)
	}
}

// The others may have missed a notification, and would learn of their grants only at a regular look.
func TestAStandInThatLeavesBeforeItsLookIsReplaced(t *testing.T) {
	b := newBell(t.Context(), "holdfast", nil, nil)
	var waiters []*waiter
	for ticket := range uint64(3) {
		w := b.expect(fmt.Sprintf("s.%d.1", ticket), "a", "")
		w.queued, w.ticket = true, 2+ticket
		waiters = append(waiters, w)
	}
	b.mu.queued = len(waiters)
	b.setHears(true)
	oldest, next, standIn := waiters[0], waiters[1], waiters[2]
	b.forget(standIn)
	if len(next.rung) == 0 || !next.standsIn.Load() {
		t.Error("the newest waiter that is left is not rung to look for its line")
	}
	if len(oldest.rung) > 0 {
		t.Error("the oldest waiter is rung too")
	}
}

// Behind a pooler, a waiter that is not woken holds its grant unused until its own poll. That poll
// would hide the fault, so this test makes a single look, and starts no listener.
func TestOneLookWakesAllWaitersThatWereGranted(t *testing.T) {
	t.Parallel()
	e := testutil.Must(newEngine(t.Context(), testutil.OpenDB(t, "pgx", pgtest.Shared(t).Database(t)), ""))(t)
	defer e.Close()
	permit, reader, writer := driver.Terms{Limit: 3}, driver.Terms{Shared: true}, driver.Terms{}
	for lock, c := range map[string]struct{ holders, waiters []driver.Terms }{
		"permits": {[]driver.Terms{permit, permit, permit}, []driver.Terms{permit, permit, permit, permit}},
		"readers": {[]driver.Terms{writer}, []driver.Terms{reader, reader, reader, writer}},
	} {
		// All waiters but the last are granted.
		for looker := range c.waiters {
			t.Run(fmt.Sprint(lock, " with a look of waiter ", looker), func(t *testing.T) {
				ask := func(s *session, lane int, terms driver.Terms) answer {
					req := driver.AcquireRequest{ID: driver.RequestID{Lane: uint32(lane), N: 1}, Lock: t.Name()}
					req.Terms = terms
					return testutil.Must(s.ask(t.Context(), req, false))(t)
				}
				open := func(requests []driver.Terms) *session {
					s := testutil.Must(e.Open(t.Context(), driver.OpenRequest{TTL: time.Hour}))(t).(*session)
					for lane, terms := range requests {
						ask(s, lane, terms)
					}
					return s
				}
				holder := open(c.holders)
				s := open(c.waiters)
				var waiters []*waiter
				for lane := range c.waiters {
					waiters = append(waiters, e.bell.expect(fmt.Sprintf("%s.%d.1", s.id, lane), t.Name(), ""))
				}
				testutil.Must(e.call(t.Context(), call{function: "end", args: []any{holder.id}}))(t)

				terms := c.waiters[looker]
				waiters[looker].looksForAll = true
				s.tellOthers(t.Context(), waiters[looker], ask(s, looker, terms), hasCompany(terms))
				for lane, w := range waiters {
					isGranted := lane < len(waiters)-1
					if isWoken := len(w.rung) > 0; lane != looker && isWoken != isGranted {
						t.Errorf("waiter %d: granted is %t, but woken is %t", lane, isGranted, isWoken)
					}
				}
			})
		}
	}
}
