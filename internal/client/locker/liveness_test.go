package locker_test

import (
	"sync/atomic"
	"testing"
	"time"

	"holdfast"
)

// What the callback looks at may be gone once Release has returned, also when
// a call of it was due at that very moment.
func TestAliveIsNotCalledAfterRelease(t *testing.T) {
	bubble(t, func(b *fixture) {
		l, _ := b.locker(b.options())
		late := 0
		for range 300 {
			var released, called atomic.Bool
			g := b.acquire(l, "x", holdfast.Alive(time.Second, 3, func() error {
				if released.Load() {
					called.Store(true)
				}
				return nil
			}))
			<-time.After(time.Second)
			if err := g.Release(b.ctx); err != nil {
				t.Fatal(err)
			}
			released.Store(true)
			pass(2 * time.Second)
			if called.Load() {
				late++
			}
		}
		if late > 0 {
			t.Errorf("called after Release in %d of 300 cases", late)
		}
	})
}

// A release waits for a call that is under way, but not for one that hangs.
func TestReleaseWaitsForTheLastCallOfAlive(t *testing.T) {
	bubble(t, func(b *fixture) {
		l, _ := b.locker(b.options())
		for takes, want := range map[time.Duration]time.Duration{300 * time.Millisecond: 300 * time.Millisecond, time.Minute: time.Second} {
			began := make(chan struct{}, 1)
			g := b.acquire(l, "x", holdfast.Alive(2*time.Second, 100, func() error {
				began <- struct{}{}
				<-time.After(takes)
				return nil
			}))
			<-began
			from := time.Now()
			if err := g.Release(b.ctx); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(from); took < want || took > want+100*time.Millisecond {
				t.Errorf("a release beside a call that takes %v took %v, want %v", takes, took, want)
			}
			pass(takes)
		}
	})
}
