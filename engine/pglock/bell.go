package pglock

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"holdfast/internal/pgruns"
)

// unheard is how often a waiter looks while nobody can tell it: through a
// pooler, and while there is no connection to listen on.
const unheard = 100 * time.Millisecond

// A bell wakes those who wait when their request is granted. It listens on a
// connection of its own, which belongs to no pool, from the first wait on. With
// sharing, it listens on the pool's connection, and only while a request waits.
type bell struct {
	channel string
	route   func() *route
	open    context.Context // ends with the engine
	sharing *pgruns.Sharing // may be nil
	running sync.WaitGroup

	listening sync.Mutex // is held by the listener

	mu struct {
		sync.Mutex
		hears   bool
		stop    context.CancelFunc       // ends the listener; nil if there is none
		waiters map[chan struct{}]string // and the request that each waits for
	}
}

func newBell(open context.Context, current func() *route, sharing *pgruns.Sharing) *bell {
	b := &bell{channel: "holdfast_" + newID(), route: current, open: open, sharing: sharing}
	b.mu.waiters = make(map[chan struct{}]string)
	return b
}

// close waits until nobody listens. The engine has ended.
func (b *bell) close() {
	b.mu.Lock() // after this, wait sees that the engine has ended
	b.stopListening()
	b.mu.Unlock()
	b.running.Wait()
}

// stopListening requires b.mu.
func (b *bell) stopListening() {
	if b.mu.stop != nil {
		b.mu.stop()
		b.mu.stop = nil
	}
}

// expect returns a channel that gets something whenever the request should be
// looked at. The caller calls forget.
func (b *bell) expect(request string) (rung <-chan struct{}, forget func()) {
	c := make(chan struct{}, 1)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.waiters[c] = request
	return c, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.mu.waiters, c)
		if b.sharing != nil && len(b.mu.waiters) == 0 {
			b.stopListening()
		}
	}
}

// wait returns when the request should be looked at again, or ctx's error.
func (b *bell) wait(ctx context.Context, rung <-chan struct{}, ttl time.Duration) error {
	b.mu.Lock()
	if b.mu.stop == nil && b.open.Err() == nil {
		listening, stop := context.WithCancel(b.open)
		b.mu.stop = stop
		b.running.Go(func() { b.listen(listening) })
	}
	pause := min(unheard, ttl/10)
	if b.mu.hears { // a bell can still be missed, and no bell rings for a dead holder
		pause = ttl / 10
	}
	b.mu.Unlock()
	timer := time.NewTimer(pause*3/4 + rand.N(pause/4))
	defer timer.Stop()
	select {
	case <-rung:
	case <-timer.C:
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// ring wakes those who wait for a request, or all.
func (b *bell) ring(request string, all bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for c, r := range b.mu.waiters {
		if all || r == request {
			select {
			case c <- struct{}{}:
			default: // it will look anyway
			}
		}
	}
}

// setHears wakes all waiters after a change, because they may have missed a notification.
func (b *bell) setHears(hears bool) {
	b.mu.Lock()
	changed := b.mu.hears != hears
	b.mu.hears = hears
	b.mu.Unlock()
	if changed {
		b.ring("", true)
	}
}
