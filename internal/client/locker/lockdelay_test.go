package locker_test

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"holdfast"
	"holdfast/internal/client/locker"
	"holdfast/internal/driver"
	"holdfast/internal/testkit/drivertest"
	"holdfast/internal/testkit/lockertest"
)

func lockDelay(d time.Duration) driver.Terms { return driver.Terms{LockDelay: d} }

// delayEngine accepts lockDelay, and counts the requests to end a session that it sends.
type delayEngine struct {
	driver.Driver
	ends atomic.Int64
}

func (*delayEngine) Fenced() {}

func (e *delayEngine) Open(ctx context.Context, req driver.OpenRequest) (driver.Session, error) {
	s, err := e.Driver.Open(ctx, req)
	return delaySession{s, e}, err
}

type delaySession struct {
	driver.Session
	engine *delayEngine
}

func (s delaySession) Acquire(ctx context.Context, req driver.AcquireRequest) (driver.Grant, error) {
	req.Terms = driver.Terms{}
	return s.Session.Acquire(ctx, req)
}

func (s delaySession) End(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	s.engine.ends.Add(1)
	return s.Session.End(ctx)
}

// grantKinds are the grants that a session may have when it is lost. "released" is
// confirmed and leaves an empty slot; "releasing" is not confirmed.
var grantKinds = []string{"plain", "no delay", "delay", "delay, releasing", "delay, released"}

// holdKinds acquires one grant of each given kind, and then drops all keepalives and releases.
func (b *fixture) holdKinds(l *holdfast.FencedLocker, link *drivertest.Link, kinds []string) (grants []*holdfast.Grant) {
	for i, kind := range kinds {
		var opts []holdfast.AcquireOption
		if strings.HasPrefix(kind, "delay") {
			opts = append(opts, locker.WithTerms(lockDelay(time.Minute)))
		} else if kind != "plain" {
			opts = append(opts, locker.WithTerms(lockDelay(0)))
		}
		grants = append(grants, b.acquire(l, fmt.Sprint("lock", i), opts...))
	}
	release := func(kind string, confirmed bool) {
		for i, g := range grants {
			if kinds[i] == kind && (g.Release(b.ctx) == nil) != confirmed {
				b.Fatalf("grant %d (%s) is %v", i, kind, g.State())
			}
		}
	}
	release("delay, released", true)
	link.On(func(c drivertest.Call) drivertest.Fault {
		return drivertest.Fault{DropRequest: c.Op == drivertest.OpKeepalive || c.Op == drivertest.OpRelease}
	})
	release("delay, releasing", false)
	return grants
}

// Ending a session confirms that its work has stopped, so the service skips the
// lock-delay. One delayed grant that may still be in use forbids that, whatever else the
// session holds. Close is the owner's confirmation.
func TestLostSessionIsNotEndedWhileALockDelayIsNeeded(t *testing.T) {
	var sessions [][]string
	for _, first := range grantKinds {
		sessions = append(sessions, []string{first}, []string{first, "delay", first})
		for _, second := range grantKinds {
			sessions = append(sessions, []string{first, second})
		}
	}
	for _, kinds := range sessions {
		for _, closed := range []bool{false, true} {
			bubble(t, func(b *fixture) {
				engine := &delayEngine{Driver: b.service.Driver()}
				l, link := b.lockerOn(engine, b.options())
				defer runtime.KeepAlive(b.holdKinds(l, link, kinds))
				if closed {
					if err := lockertest.Close(l); err != nil {
						b.Error(err)
					}
				}
				pass(3 * ttl)
				if ended, want := engine.ends.Load() > 0, closed || !slices.Contains(kinds, "delay"); ended != want {
					b.Errorf("grants %q, closed %t: the client ended the session: %t, want %t", kinds, closed, ended, want)
				}
			})
		}
	}
}

func TestLostSetKeepsTheLockDelayOfOneMember(t *testing.T) {
	for _, delayed := range []string{"a", "b", "c"} {
		bubble(t, func(b *fixture) {
			engine := &delayEngine{Driver: b.service.Driver()}
			l, link := b.lockerOn(engine, b.options())
			wants := named("a", "b", "c")
			wants[delayed[0]-'a'] = holdfast.Named(delayed, locker.WithTerms(lockDelay(time.Minute)))
			s := b.acquireAll(l, wants...)
			delayKeepalives(link)
			if pass(3 * ttl); s.Err() == nil || engine.ends.Load() != 0 {
				b.Errorf("delay on %q: the set ended with %v, and its session was ended %d times", delayed, s.Err(), engine.ends.Load())
			}
		})
	}
}

// Only a release confirms that the work has stopped. A collection does not, so the next holder must wait.
func TestGrantThatIsCollectedAfterCloseKeepsItsLockDelay(t *testing.T) {
	const delay = 100 * ttl
	bubble(t, func(b *fixture) {
		l, _ := b.lockerOn(&delayEngine{Driver: b.service.Driver()}, b.options())
		g := b.acquire(l, "a", locker.WithTerms(lockDelay(delay)))
		if err := l.Close(b.ctx); err != nil {
			b.Fatal(err)
		}
		pass(2 * delay) // the delay must not count from Close
		runtime.KeepAlive(g)
		dropped := time.Now()
		// The runtime reports the collection in real time, so only the lower bound is exact.
		for b.service.Lock("a").Holder != nil && time.Since(dropped) < 100*delay {
			runtime.GC()
			pass(ttl)
		}
		b.free("a")
		if kept := time.Since(dropped); kept < delay {
			b.Errorf("the lock was free %v after the grant was dropped, want at least %v", kept, delay)
		}
	})
}
