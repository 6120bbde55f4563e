//go:build integration && linux

package conformance

import (
	"slices"
	"strings"
	"time"

	"holdfast/engine/cluster"
)

// workOutlastsClose: a client freed its locks when the grace was over, and the next holder started
// beside the work. Work that ignores the close keeps its lock until it returns or its process ends,
// and the client does not delay that end. A handle has no work that could return, and is freed.
func workOutlastsClose(s *stage) {
	a := s.startWith(shortTTL, nil, append(s.routeVariables(), "HOLDFAST_TEST_GRACE_MS=500")...)
	returning := a.hold(command{Function: true})
	endless := a.hold(command{Lock: s.lock + "/endless", Function: true, Daemon: true})
	handle := a.hold(command{Lock: s.lock + "/handle", Handle: true})
	afterReturn, afterExit := s.rivalQueues(), s.rivalBegins(endless.lock)
	stillHolds := func(r *request) {
		s.Helper()
		if holders := s.holders(r.lock); !slices.Equal(holders, []string{a.label}) {
			s.Fatalf("%q has the holders %q while the work of %s is running", r.lock, holders, a.label)
		}
	}

	closing := a.begin(command{Op: "shutdown"})
	returning.lost("closed")
	a.receive(closing.replies, "closed")
	s.until("the handle's lock to be freed", func() bool { return len(s.holders(handle.lock)) == 0 })
	s.wantError(handle.leave(), "", "LockLost")
	<-time.After(shortTTL * 5 / 4) // only a lease that is renewed lasts this long
	stillHolds(returning)

	s.wantError(returning.leave(), "", "LockLost")
	afterReturn.granted().release()
	stillHolds(endless)

	a.input.Close() // the adapter's main function returns
	check(s, a.process.WaitOrKill(patience))
	check(s, a.process.Wait())
	afterExit.granted().release()
	s.actors = nil // it has nothing left to close
}

// closeAwaitsAnOutcome: a job succeeds in an outage, and its client closes. Closing waits for other releases only
// briefly, but this one must get through while the lease lasts, or the key would count as lost.
func closeAwaitsAnOutcome(s *stage) {
	p := newProxy(s, "127.0.0.1")
	a := s.startWith(longTTL, p, "HOLDFAST_SERVER="+strings.Join(p.addrs, ","), "HOLDFAST_TEST_GRACE_MS=100")
	job := a.hold(jobFor("monday"))
	p.on("Release", func(*call, int) *response { return unavailable })
	job.send(command{Op: "release", ID: job.id})
	s.until("a release", func() bool { return len(p.seen("Release")) > 0 })
	closing := a.begin(command{Op: "shutdown"})
	<-time.After(longTTL * 2 / 5) // longer than closing waits for other releases
	p.heal()
	s.wantError(job.receive(job.replies, "released"), "")
	a.receive(closing.replies, "closed")
	if runs := s.get(s.lock).Runs; len(runs) != 1 || runs[0].Outcome != cluster.RunSucceeded {
		s.Errorf("the lock has the runs %+v, want one success", runs)
	}
}
