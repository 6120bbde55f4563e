package asyncdriver

import (
	"math/rand/v2"
	"sync"
	"time"
)

// phase shifts the beats of this process, so that the clients of a service do not all
// send at the same instant.
var phase = rand.N(time.Hour)

// A Beat is a timer that sessions share. Sessions that choose the same time are woken by
// one goroutine, and their keepalives travel in one message. It is safe for concurrent use.
type Beat struct {
	created time.Time
	base    time.Duration

	mu        sync.Mutex
	listeners map[time.Duration]*[]Listener // by time
}

// A Listener is woken by a [Beat].
type Listener interface {
	// OnBeat is called with the time that was passed to [Beat.At]. It must not block.
	OnBeat(at time.Duration)
}

// NewBeat returns a Beat, which needs no closing.
func NewBeat() *Beat {
	now := time.Now()
	return &Beat{created: now, base: time.Duration(now.UnixNano()) + phase, listeners: make(map[time.Duration]*[]Listener)}
}

// Now returns the time on a monotonic scale. The Beats of a process agree on it, unless
// the wall clock was set between their creations.
func (b *Beat) Now() time.Duration { return b.base + time.Since(b.created) }

// At wakes l once, at a time on the scale of [Beat.Now]. It cannot be cancelled: l must
// ignore a time that it no longer waits for.
func (b *Beat) At(at time.Duration, l Listener) {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := b.listeners[at]
	if all == nil {
		all = new([]Listener)
		b.listeners[at] = all
		time.AfterFunc(at-b.Now(), func() { b.fire(at) })
	}
	*all = append(*all, l)
}

func (b *Beat) fire(at time.Duration) {
	b.mu.Lock()
	all := *b.listeners[at]
	delete(b.listeners, at)
	b.mu.Unlock()
	for _, l := range all {
		l.OnBeat(at)
	}
}
