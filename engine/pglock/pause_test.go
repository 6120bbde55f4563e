package pglock

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// A waiter paused for a tenth of its own TTL, however short the TTL of a dead holder was. Several
// waiters for one lock could also let almost two pauses pass.
func TestPauseOfAWaiterThatListens(t *testing.T) {
	for _, c := range []struct {
		ttl            time.Duration
		locks, waiters int // the waiters are those of the first lock
		want           time.Duration
	}{
		{6 * time.Second, 1, 1, 600 * time.Millisecond},
		{10 * time.Minute, 1, 1, 1500 * time.Millisecond},
		{10 * time.Minute, 1, 10, 1500 * time.Millisecond},
		{10 * time.Minute, 150, 1, 1500 * time.Millisecond},
		{10 * time.Minute, 1000, 1, 10 * time.Second},
		{time.Minute, 1000, 1, 6 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			closed, end := context.WithCancel(t.Context())
			end() // so that no listener starts
			b := newBell(closed, DefaultSchema, nil, nil)
			b.setHears(true)
			for i := 1; i < c.locks; i++ {
				b.expect(fmt.Sprint("other", i), fmt.Sprint("other", i), "")
			}
			got, polls := longestGap(t.Context(), b, c.waiters, c.ttl)
			if got < c.want*3/4 || got > c.want {
				t.Errorf("%+v: the lock had no poll for %v", c, got)
			}
			// They share the frequent polls. Each also makes its own, about once in a tenth of its TTL.
			if most := 2*int(10*c.ttl/c.want) + 140*c.waiters; polls > most {
				t.Errorf("%+v: %d polls, want at most %d", c, polls, most)
			}
		})
	}
}

// longestGap returns the longest time without a poll, and their number, while requests wait for one lock for ten TTLs.
func longestGap(ctx context.Context, b *bell, waiters int, ttl time.Duration) (longest time.Duration, polls int) {
	ctx, cancel := context.WithTimeout(ctx, 10*ttl)
	defer cancel()
	var mu sync.Mutex
	var group sync.WaitGroup
	last := time.Now()
	for i := range waiters {
		w := b.expect(fmt.Sprint(i), "billing", "")
		group.Go(func() {
			for b.wait(ctx, w, ttl) == nil {
				mu.Lock()
				longest = max(longest, time.Since(last))
				last = time.Now()
				polls++
				mu.Unlock()
			}
		})
	}
	group.Wait()
	return longest, polls
}
