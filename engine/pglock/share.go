package pglock

import (
	"context"
	"database/sql"
	"sync"
	"sync/atomic"
	"time"
)

// A share says how many of a pool's connections calls may have at a time: acquires
// two fifths of them, and calls about a grant as many. The others are left
// to keepalives. These would otherwise wait behind every acquire, and all locks would be
// lost because one is much wanted; nor could one be released.
type share struct {
	takes, gives chan struct{} // nil: the pool has no limit
	users        int
	calls        atomic.Int32 // that have a connection, or wait for one
	peak         atomic.Int32 // of calls, since [engine.shrinkPool] last looked
}

// count counts a call until end is called.
func (s *share) count() (end func()) {
	if calls := s.calls.Add(1); calls > s.peak.Load() {
		s.peak.Store(calls) // a race can only lose a little of the peak
	}
	return func() { s.calls.Add(-1) }
}

// shares are those of the pools that engines use, however many use one.
var shares struct {
	sync.Mutex
	of map[*sql.DB]*share
}

// shareOf returns the pool's share. The caller calls leave in the end.
func shareOf(db *sql.DB) (s *share, leave func()) {
	shares.Lock()
	defer shares.Unlock()
	if shares.of == nil {
		shares.of = make(map[*sql.DB]*share)
	}
	s = shares.of[db]
	if s == nil {
		s = &share{}
		if most := db.Stats().MaxOpenConnections; most > 0 {
			s.takes, s.gives = make(chan struct{}, max(1, most*2/5)), make(chan struct{}, max(1, most*2/5))
		}
		shares.of[db] = s
	}
	s.users++
	return s, sync.OnceFunc(func() {
		shares.Lock()
		defer shares.Unlock()
		if s.users--; s.users == 0 {
			delete(shares.of, db)
		}
	})
}

// enter waits until a function may be called, first come, first served, or for the
// end of ctx. The caller calls leave when its connection is free again.
func (s *share) enter(ctx context.Context, function string) (leave func(), err error) {
	places := s.takes
	switch {
	case function == "keepalive":
		places = nil
	case isAboutGrant(function):
		places = s.gives
	}
	if places == nil {
		return func() {}, nil
	}
	select {
	case places <- struct{}{}:
		if places == s.takes {
			s.yield(ctx)
		}
		return func() { <-places }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// isAboutGrant reports whether the calls of a function belong to a share's gives.
func isAboutGrant(function string) bool {
	switch function {
	case "drop", "release", "end", "confirm":
		return true
	}
	return false
}

// maxYield keeps a release that hangs from stopping the acquires.
const maxYield = 250 * time.Millisecond

// yield lets the waiting calls about grants go before an acquire. A job makes two of them,
// so in a burst their queue would grow until releases time out in it.
func (s *share) yield(ctx context.Context) {
	select {
	case s.gives <- struct{}{}:
		<-s.gives
	case <-time.After(maxYield):
	case <-ctx.Done():
	}
}
