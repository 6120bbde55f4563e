package pglock

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/waitcases"
)

func TestPausesBetweenPolls(t *testing.T) {
	for _, c := range waitcases.Polls(t, "../..") {
		var p pace
		var now time.Time
		for _, a := range c.Answers {
			now = time.UnixMilli(int64(a.At))
			p = p.after(a.Number, time.Duration(a.Held)*time.Millisecond, a.Waiters, now)
		}
		if got := p.pause(c.Turn, c.Locks, now); got != time.Duration(c.Pause*float64(time.Millisecond)) {
			t.Errorf("%s: got %v, want %v ms", c.Name, got, c.Pause)
		}
	}
}

func TestRestOfAWaiterThatIsFarBack(t *testing.T) {
	for _, c := range waitcases.Rests(t, "../..") {
		p := pace{average: time.Duration(c.Average) * time.Millisecond}
		p.seen = p.since.Add(time.Duration(c.Held) * time.Millisecond)
		if got := p.rest(c.Ahead); got != time.Duration(c.Rest)*time.Millisecond {
			t.Errorf("%s: got %v, want %v ms", c.Name, got, c.Rest)
		}
	}
}

// Every waiter is told that it is next for a lock that changes hands each millisecond.
func TestEarlyPollsAreLimited(t *testing.T) {
	for _, c := range []struct {
		name           string
		pooled         bool
		locks, waiters int
		least, most    int32 // polls in a second
	}{
		{"one waiter", true, 1, 1, 400, 500},
		{"many waiters", true, 1, 200, 400, 500},
		{"many locks", true, 20, 20, 400, 500},
		{"no pooler", false, 1, 1, 9, 14},
	} {
		synctest.Test(t, func(t *testing.T) {
			closed, end := context.WithCancel(t.Context())
			end() // so that no listener starts
			b := newBell(closed, DefaultSchema, nil, nil)
			b.pooled.Store(c.pooled)
			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			var polls atomic.Int32
			var group sync.WaitGroup
			for i := range c.waiters {
				w := b.expect(fmt.Sprint(i), fmt.Sprint(i%c.locks), "")
				group.Go(func() {
					for {
						a := answer{State: "waiting", Waiters: 1}
						testutil.Check(t, json.Unmarshal(fmt.Appendf(nil, `{"number": %d, "ticket": %[1]d}`, 1+time.Since(began).Milliseconds()), &a.Holder))
						b.noteHolder(w, a)
						if b.wait(ctx, w, time.Hour) != nil {
							return
						}
						polls.Add(1)
					}
				})
			}
			group.Wait()
			if n := polls.Load(); n < c.least || n > c.most {
				t.Errorf("%s: %d polls in a second, want %d to %d", c.name, n, c.least, c.most)
			}
		})
	}
}
