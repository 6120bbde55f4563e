package locker_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"holdfast"
	"holdfast/engine/memlock"
	"holdfast/internal/driver"
	"holdfast/internal/testkit/drivertest"
	"holdfast/internal/testkit/lockertest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const ttl = 10 * time.Second

// fixture is one service and its clients in a bubble.
type fixture struct {
	*testing.T
	service *memlock.Service
	start   time.Time
	ctx     context.Context
}

// bubble runs a test on virtual time.
func bubble(t *testing.T, run func(*fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := &fixture{T: t, service: memlock.New(nil), start: time.Now(), ctx: t.Context()}
		t.Cleanup(func() { pass(10 * ttl) }) // a bubble ends when its goroutines have
		t.Cleanup(b.service.Close)
		run(b)
	})
}

func (b *fixture) clock() time.Duration { return time.Since(b.start) }

func (b *fixture) options() *holdfast.Options {
	return &holdfast.Options{TTL: ttl, Clock: b.clock, Host: "test"}
}

func (b *fixture) locker(o *holdfast.Options) (*holdfast.FencedLocker, *drivertest.Link) {
	b.Helper()
	return b.lockerOn(b.service.Driver(), o)
}

func (b *fixture) lockerOn(d driver.Fenced, o *holdfast.Options) (*holdfast.FencedLocker, *drivertest.Link) {
	b.Helper()
	link := drivertest.NewFencedLink(d)
	l, err := holdfast.NewFencedLocker(link, o)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		link.Heal()
		_ = lockertest.Close(l)
	})
	return l, link.Link
}

func (b *fixture) acquire(l *holdfast.FencedLocker, lock string, opts ...holdfast.AcquireOption) *holdfast.Grant {
	b.Helper()
	g, err := l.Acquire(b.ctx, lock, opts...)
	if err != nil {
		b.Fatal(err)
	}
	return g
}

// pass lets time pass, and a little more.
func pass(d time.Duration) { <-time.After(d + time.Microsecond) }

// free fails the test unless nobody holds or waits for the lock.
func (b *fixture) free(lock string) {
	b.Helper()
	if v := b.service.Lock(lock); v.Holder != nil || v.Waiters != 0 {
		b.Errorf("lock %q is held by %+v, %d waiting", lock, v.Holder, v.Waiters)
	}
}
