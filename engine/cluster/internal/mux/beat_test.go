package mux

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"holdfast"
	"holdfast/engine/cluster/internal/dial"
	"holdfast/engine/cluster/internal/fakeserver"
	"holdfast/internal/testkit/faultnet"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/wire/holdfastv1"
)

// startInBubble connects to a scripted server in virtual time.
func startInBubble(t *testing.T) (*Mux, *fakeserver.Server) {
	host := new(faultnet.Network).NewHost("all", netip.MustParseAddr("127.0.0.1"))
	f := fakeserver.Serve(t, testutil.Must(host.Listen("127.0.0.1:2"))(t))
	m := New(Config{Config: dial.Config{Endpoints: []string{f.Addr}, Dial: func(ctx context.Context, _, addr string) (net.Conn, error) {
		return host.Dial(ctx, addr)
	}}})
	m.Start()
	t.Cleanup(m.Close)
	return m, f
}

// lockerInBubble returns a locker on m whose clock is that of the bubble, unless o has one.
func lockerInBubble(t *testing.T, m *Mux, o holdfast.Options) *holdfast.FencedLocker {
	if start := time.Now(); o.Clock == nil {
		o.Clock = func() time.Duration { return time.Since(start) }
	}
	l := testutil.Must(holdfast.NewFencedLocker(m.Engine(), &o))(t)
	t.Cleanup(func() { _ = lockertest.Close(l) })
	return l
}

func TestKeepalivesShareBeatsAndAreNeverLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const sessions, intervals, interval = 60, 4, holdfast.DefaultTTL / 6
		m, f := startInBubble(t)
		var mu sync.Mutex
		heard, frames := map[uint64]time.Time{}, 0
		f.SetScript(func(_ int, fr *holdfastv1.ClientFrame) []*holdfastv1.ServerFrame {
			mu.Lock()
			defer mu.Unlock()
			if a := fr.GetAcquire(); a != nil {
				heard[a.GetSession().GetId()] = time.Now()
			}
			for i, id := range fr.GetKeepAlives().GetSessionIds() {
				if gap := time.Since(heard[id]); gap > interval+keepaliveLinger || gap < interval*9/10 {
					t.Errorf("session %d: a keepalive after %v", id, gap)
				}
				if heard[id] = time.Now(); i == 0 {
					frames++
				}
			}
			return nil
		})
		var lockers []*holdfast.FencedLocker
		for range sessions {
			l := lockerInBubble(t, m, holdfast.Options{})
			testutil.Must(l.Acquire(t.Context(), "a", holdfast.UntilClose()))(t)
			lockers = append(lockers, l)
			<-time.After(interval / sessions)
		}
		<-time.After(intervals * interval)
		for _, l := range lockers {
			if s := l.Stats(); s.Keepalives < intervals || s.Keepalives > intervals+1 || s.KeepaliveFailures+s.Losses > 0 {
				t.Errorf("%+v", s)
			}
		}
		mu.Lock()
		defer mu.Unlock()
		if frames == 0 || frames > 10*intervals+2 {
			t.Errorf("%d keepalive frames in %d intervals", frames, intervals)
		}
	})
}

// The shared timer must not delay the news of a loss, whether the lease runs out or the
// machine was suspended.
func TestLossIsNotDelayedByTheBeat(t *testing.T) {
	for _, suspend := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			m, f := startInBubble(t)
			var slept atomic.Int64
			start, lease := time.Now(), holdfast.DefaultTTL*9/10
			l := lockerInBubble(t, m, holdfast.Options{Clock: func() time.Duration { return time.Since(start) + time.Duration(slept.Load()) }})
			done := testutil.Must(l.Acquire(t.Context(), "a", holdfast.UntilClose()))(t).Context().Done()
			f.SetScript(func(int, *holdfastv1.ClientFrame) []*holdfastv1.ServerFrame { return fakeserver.Silent })
			earliest, latest := lease, lease
			if suspend {
				slept.Store(int64(time.Hour))
				earliest, latest = 0, time.Since(start)+time.Second
			}
			<-done
			if took := time.Since(start); took < earliest || took > latest {
				t.Errorf("suspended %t: lost after %v, want %v to %v", suspend, took, earliest, latest)
			}
		})
	}
}
