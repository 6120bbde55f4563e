//go:build integration && linux

package conformance

import (
	"bytes"
	"net/http"
	"strings"
	"time"
)

// otherLimit: a call with a finite wait queues behind holders that have another limit, and says so
// once. Any other call is refused. A deployment that changed a limit had all its new calls refused.
func otherLimit(s *stage) {
	a := s.start(longTTL)
	if !s.language.double {
		s.awaitNewestVersion()
	}
	finite := new(int(time.Hour.Milliseconds()))
	warnings := func() int { return strings.Count(a.stderr.String(), "waiting until its holders have left") }

	plain := a.hold(command{})
	a.begin(command{Limit: 3, WaitMs: finite}).fails("Limit")
	plain.release()

	old := a.hold(command{Limit: 2})
	a.begin(command{Limit: 3, WaitMs: new(0)}).fails("Limit")
	a.begin(command{Limit: 3}).fails("Limit")
	a.begin(command{WaitMs: finite}).fails("Limit")

	// The old limit has a free permit, which goes neither to the waiter nor past it.
	next := a.begin(command{Limit: 3, WaitMs: finite})
	s.until("the call to queue", func() bool {
		next.pending()
		return a.waitersOfLock() == 1
	})
	a.begin(command{Limit: 2, WaitMs: new(0)}).fails("HeldByYou", "Busy")
	next.pending()
	old.release()
	next.granted()
	s.until("a warning", func() bool { return warnings() > 0 })
	if warnings() != 1 || !strings.Contains(a.stderr.String(), s.lock) {
		s.Errorf("want one warning that names the lock, got:\n%s", a.stderr.String())
	}

	// Now the new limit is in use. A wait for its end fails as any other wait does.
	second, third := a.hold(command{Limit: 3}), a.hold(command{Limit: 3})
	if e := a.begin(command{Limit: 2, WaitMs: new(2000)}).fails("Busy"); !strings.Contains(e.Message, "limit 3") {
		s.Errorf("the error does not name the limit in use: %s", e.Message)
	}
	next.release()
	second.release()
	third.release()
}

// otherLimitOnAnOlderCluster: a cluster that cannot queue the request refuses it again, and that is final.
func otherLimitOnAnOlderCluster(s *stage) {
	a := s.start(longTTL)
	anchor := a.anchor()
	before := len(a.proxy.seen("Acquire"))
	a.proxy.on("Acquire", func(*call, int) *response {
		res := refusal(http.StatusBadRequest, "failed_precondition", "limit", "no")
		res.body = bytes.Replace(res.body, []byte(`"debug":{`), []byte(`"debug":{"limitInUse":2,`), 1)
		return res
	})
	a.begin(command{Limit: 3, WaitMs: new(int(time.Hour.Milliseconds()))}).fails("Limit")
	calls := a.proxy.seen("Acquire")[before:]
	awaits := func(c call) bool { return bytes.Contains(c.body, []byte(`"awaitsLimit":true`)) }
	if len(calls) != 2 || awaits(calls[0]) || !awaits(calls[1]) {
		s.Errorf("want a plain request and one with awaitsLimit, among %d", len(calls))
	}
	anchor.release()
}

// waitersOfLock returns the length of the queue. Only its own client can see that of a test double.
func (a *actor) waitersOfLock() int {
	if a.s.language.double {
		return a.inspect().Waiters
	}
	return len(a.s.waiters(a.s.lock))
}
