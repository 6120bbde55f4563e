//go:build integration && linux

package conformance

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/testutil"
)

// slowSessions: a lease counts from the request that opens or renews it, and not from the answer.
func slowSessions(s *faultStage) {
	s.exec(slowSessionsSQL)
	const delay, resolution = time.Second, 100 * time.Millisecond
	most := longTTL - longTTL/10 - delay + resolution
	g := s.start(longTTL).hold(command{WaitMs: endlessWait})
	previous := longTTL
	s.until("a renewal", func() bool {
		e := g.check()
		s.wantError(e, "")
		remaining := time.Duration(e.RemainingMs * float64(time.Millisecond))
		if remaining > most {
			s.Fatalf("%v of the lease remain, want at most %v", remaining, most)
		}
		isRenewed := remaining > previous
		previous = remaining
		return isRenewed
	})
	g.release()
}

// strictIsolation: calls are at read committed, whatever the database's default.
func strictIsolation(s *faultStage) {
	s.exec(requireReadCommittedSQL)
	s.setDefault("default_transaction_isolation", "repeatable read")
	s.start(quietTTL).hold(jobFor("monday")).release()
}

// grantDuringAPoll: a poll sees a grant that another transaction has made. It must write before the
// client accepts that grant, because only a commit that has written waits until the standbys have it.
func grantDuringAPoll(s *faultStage) {
	holder := s.rivalHolds()
	a := s.start(quietTTL)
	waiter := a.queue(command{})
	granter := s.column(endSessionSQL, "rival")
	waiter.granted()
	if slices.Equal(s.column(lastWriterQuery, s.lock), granter) {
		s.Error("the client has accepted the grant without a write")
	}
	_ = holder.grant.Release(s.ctx) // its session has ended

	// No keepalive is due, so only the release can find this loss.
	s.change(endSessionSQL, a.label)
	if e := waiter.leave(); s.client() != "go" { // where a release does not tell whether the grant was still held
		s.wantError(e, "LockLost")
	}
}

// lostCommits: the database forgets or reorders what it has told the client, as after a failover.
func lostCommits(s *faultStage) {
	a := s.start(longTTL)
	kept := a.anchor()
	forgetGrantAndRelease(s, a)
	reviveOverdueGrant(s)
	changeQueue(s, a, moveFirstWaiterBackSQL, 1)
	changeQueue(s, a, loseQueueSQL, 0)
	kept.valid()
	kept.release()
}

// forgetGrantAndRelease requires that a keepalive finds both.
func forgetGrantAndRelease(s *faultStage, a *actor) {
	forgotten := a.hold(command{Lock: s.lock + "/forgotten"})
	released := a.hold(command{})
	s.change(keepGrantSQL, s.lock)
	released.release()
	s.awaitFree()
	s.change(loseGrantSQL, forgotten.lock)
	s.change(loseReleaseSQL, s.lock)
	forgotten.receive(forgotten.losses, "lost")
	s.wantMessage(forgotten.check(), "no longer knows the grant")
	forgotten.releaseLost()
	s.awaitFree()
}

// reviveOverdueGrant requires that a keepalive drops a forgotten grant, although it lists that as revoked.
func reviveOverdueGrant(s *faultStage) {
	s.change(reviveOverdueSQL, s.lock)
	s.awaitFree()
}

// changeQueue applies a fault to two waiters. Both must be served, beginning with the one at index first.
func changeQueue(s *faultStage, a *actor, fault string, first int) {
	holder := s.rivalHolds()
	var waiters []*request
	for range 2 {
		waiters = append(waiters, a.begin(command{}))
		s.until("a waiter to queue", func() bool { return len(s.waiters(s.lock)) == len(waiters) })
	}
	s.change(fault, s.lock)
	holder.release()
	winner, other := firstToReply(waiters[first], waiters[1-first])
	// Go's waiters take turns at polling, so either may be the first to queue again.
	if isOrdered := s.client() != "go" || fault != loseQueueSQL; isOrdered && winner != waiters[first] {
		s.Errorf("waiter %d was not served first", first)
	}
	winner.granted().release()
	other.granted().release()
}

// firstToReply waits for a reply to either request. It leaves that reply unread, and prefers a.
func firstToReply(a, b *request) (first, other *request) {
	a.s.Helper()
	a.s.until("one of two replies", func() bool { return len(a.replies)+len(b.replies) > 0 })
	if len(a.replies) > 0 {
		return a, b
	}
	return b, a
}

// lateRevocation: a revocation reaches the client before its grant, and the work must not start under that
// grant. Keepalives used to report only the revocations of grants that had arrived.
func lateRevocation(s *faultStage) {
	s.exec(string(must(os.ReadFile("testdata/late-grant.sql"))(s)))
	a := s.start(20 * time.Second) // each round takes four keepalives
	for _, outlastsListing := range []bool{false, true} {
		s.change(delayNextGrantSQL, outlastsListing)
		r := a.begin(command{Function: true})
		if s.client() != "node" { // which asks again by itself
			s.wantMessage(r.fails("LockLost"), `revoked.*\bann\b`)
			r = a.begin(command{Function: true})
		}
		r.granted().valid()
		// The revocation's own token has a number in between.
		revoked := must(strconv.ParseUint(s.column(lateNumberQuery)[0], 10, 64))(s)
		if r.token().Number < revoked+2 {
			s.Errorf("got the token %v after the revocation of number %d", r.token(), revoked)
		}
		r.release()
	}
}

// restoreUnderAClient: a running client continues after a restore, with or without the tables' rows.
func restoreUnderAClient(s *faultStage) {
	run := func(program string, args ...string) {
		path := must(proc.Find(program, "postgresql"))(s)
		check(s, (&proc.Program{Args: slices.Concat([]string{path, "--dbname", s.engine.direct}, args)}).Run())
	}
	dump := filepath.Join(s.TempDir(), "dump")
	a := s.start(quietTTL)
	a.hold(jobFor("monday")).release()
	restore := func(content string) (last *request) {
		run("pg_dump", "--format=custom", "--file", dump, content)
		last = a.hold(command{})
		last.release()
		s.awaitFree()
		run("pg_restore", "--exit-on-error", "--clean", "--if-exists", dump)
		return last
	}

	last := restore("--no-owner")
	a.begin(jobFor("monday")).skipped()
	next := a.hold(command{})
	s.wantLater(last, next)
	next.release()

	last = restore("--schema-only")
	next = a.begin(jobFor("monday")).granted()
	if next.token().Domain == last.token().Domain {
		s.Errorf("the token %v has the domain of the engine whose rows are gone", next.token())
	}
	next.release()
	a.hold(command{}).release()
}

// fullPooler: the application keeps the pooler's only connection. That costs the lock, and the client says why.
func fullPooler(s *faultStage) {
	a := s.start(shortTTL)
	g := a.hold(command{Function: true, WaitMs: endlessWait})
	pool := testutil.OpenDB(s, "pgx", s.pooler.DSN(s.engine.database))
	application := must(pool.BeginTx(s.ctx, nil))(s)
	g.lost(missedDeadline...)
	e := g.leave()
	s.wantError(e, "LockLost")
	if e.Detail == "unreachable" { // otherwise the process was stalled too
		s.wantMessage(e, "did not answer|no answer")
	}
	check(s, application.Rollback())
	a.hold(command{}).release()
}
