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
// and the client does not delay that end. So does a handle until its release. One warning names them all.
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
	handle.lost("closed")
	a.awaitWarningOfKept(returning, endless, handle)
	<-time.After(shortTTL * 5 / 4) // only a lease that is renewed lasts this long
	stillHolds(returning)
	stillHolds(handle)

	s.wantError(handle.leave(), "", "LockLost")
	s.until("the handle's lock to be freed", func() bool { return len(s.holders(handle.lock)) == 0 })

	s.wantError(returning.leave(), "", "LockLost")
	afterReturn.granted().release()
	stillHolds(endless)

	a.input.Close() // the adapter's main function returns
	check(s, a.process.WaitOrKill(patience))
	check(s, a.process.Wait())
	afterExit.granted().release()
	s.actors = nil // it has nothing left to close
}

// grantOutlastsClose: a client that had only a grant from acquire ended its session when it was closed,
// and the next holder started beside the work. The session now ends with the grant's release.
func grantOutlastsClose(s *stage) {
	a := s.startWith(longTTL, nil, append(s.routeVariables(), "HOLDFAST_TEST_GRACE_MS=100")...)
	released := a.hold(command{Lock: s.lock + "/released", Handle: true})
	handle := a.hold(command{Handle: true})
	s.wantError(released.leave(), "")
	next := s.rivalQueues()

	a.receive(a.begin(command{Op: "shutdown"}).replies, "closed")
	handle.lost("closed")
	a.awaitWarningOfKept(handle)
	if holders := s.holders(s.lock); !slices.Equal(holders, []string{a.label}) {
		s.Fatalf("the lock has the holders %q before %s has released it", holders, a.label)
	}
	if strings.Contains(a.stderr.String(), released.lock) {
		s.Error("the warning names a lock that was released")
	}

	s.wantError(handle.leave(), "", "LockLost")
	next.granted().release()
	s.until("the session to end", func() bool { return len(s.sessions(a.label)) == 0 })
}

// awaitWarningOfKept checks that a closed client has named the locks that it keeps, in one warning.
func (a *actor) awaitWarningOfKept(kept ...*request) {
	const start, remedy = "is closed, but keeps these locks", "release its grant"
	a.s.Helper()
	a.s.until(a.label+" to name the locks that it keeps", func() bool {
		_, warning, _ := strings.Cut(a.stderr.String(), start)
		isUnnamed := func(r *request) bool { return !strings.Contains(warning, r.lock) }
		return strings.Contains(warning, remedy) && !slices.ContainsFunc(kept, isUnnamed)
	})
	if log := a.stderr.String(); strings.Count(log, start) != 1 || strings.Contains(log, "no longer held") {
		a.s.Errorf("%s has logged more than that warning:\n%s", a.label, log)
	}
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
