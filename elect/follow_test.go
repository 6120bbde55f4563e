//go:build integration

package elect_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"holdfast"
	"holdfast/elect"
	"holdfast/internal/server"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/servertest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/virtual"
)

func TestFollowerLearnsOfALeaderWithinTwoSeconds(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		addr := virtual.Addr(t)
		s := servertest.Start(t, server.Config{Listen: addr, Dir: testutil.MemoryDir(t)})
		client := dial(t, addr, "follower", ttl)
		second := testutil.Must(holdfast.NewFencedLocker(client.Engine(), nil))(t)
		defer lockertest.Close(second)
		ctx, cancel := context.WithCancel(t.Context())
		var followers sync.WaitGroup
		defer followers.Wait()
		defer cancel()
		lockers := []*holdfast.FencedLocker{client.Locker(), second}
		seen := make([]atomic.Pointer[elect.Primary], len(lockers))
		for i, l := range lockers {
			follower := testutil.Must(elect.New(l, office, nil))(t) // it has no Board
			followers.Go(func() {
				for p := range follower.Observe(ctx) {
					seen[i].Store(&p)
				}
			})
		}
		for _, outage := range []time.Duration{0, 0, time.Second, 3 * time.Second, 91 * time.Second} {
			if outage > 0 {
				s.Shutdown(t)
				<-time.After(outage)
				s.Restart(t)
			}
			leader := dial(t, addr, "leader", ttl)
			g := testutil.Must(leader.Locker().Acquire(ctx, office))(t)
			<-time.After(2 * time.Second)
			for i, l := range lockers {
				if p := seen[i].Load(); p == nil || p.Token != g.Token() || p.Label != "leader" || p.Host != "test" || l.Stats().Sessions != 0 {
					t.Errorf("after an outage of %v, follower %d has %d sessions and sees %+v; want token %v", outage, i, l.Stats().Sessions, p, g.Token())
				}
			}
			testutil.Check(t, lockertest.Close(leader))
		}
	})
}
