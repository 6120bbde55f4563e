//go:build integration

package racetest

import (
	"slices"
	"strings"
)

// differences lists the harmless ways in which an interleaving differs from every serial order.
// Each says exactly what the outcome must be instead. Any other difference fails the test.
var differences = []struct {
	name     string
	explains func(e *engine, s scenario, got outcome, serial []outcome) bool
}{
	{"postponed expiry", (*engine).expiryIsPostponed},
	{"postponed revocation", (*engine).revocationIsPostponed},
	{"grant that has ended", (*engine).grantHasEnded},
	{"skipped poll", (*engine).pollIsSkipped},
}

// excuse reports whether a difference is harmless, and counts it.
func (e *engine) excuse(s scenario, got outcome, serial []outcome) bool {
	for _, d := range differences {
		if d.explains(e, s, got, serial) {
			e.excused[d.name]++
			return true
		}
	}
	return false
}

// 1. While one call renews or ends an expired session, the others skip its locked row, and
// so treat it as alive. The outcome must be that of a serial order in which the session expires just
// before that call. A late expiry only delays a successor. The session's own client gains no
// time from a grant, because it counts its lease from its last keepalive.
func (e *engine) expiryIsPostponed(s scenario, got outcome, _ []outcome) bool {
	for i, c := range s.setup {
		if !strings.HasPrefix(c, "expire(") {
			continue
		}
		// The call that has locked the row is the stopped one, or the end of a session, which then waits for a mutex.
		for position, locker := range s.calls() {
			if position > 0 && !strings.Contains(locker, "holdfast_end(") {
				continue
			}
			calls := s.calls()
			calls[position] = c + "; SELECT " + locker
			postponed := scenario{slices.Delete(slices.Clone(s.setup), i, i+1), calls[0], calls[1:]}
			// Another session may be locked too.
			if slices.ContainsFunc(e.serialOrders(postponed), got.equals) || e.expiryIsPostponed(postponed, got, nil) {
				return true
			}
		}
	}
	return false
}

// 2. A keepalive does not end an overdue revoked grant while the stopped call has the lock's
// mutex, because waiting could deadlock. The outcome must be that of a serial order in which the grant
// is not overdue yet. The keepalive still leaves the grant out, and the next one ends it.
func (e *engine) revocationIsPostponed(s scenario, got outcome, _ []outcome) bool {
	last := slices.Index(s.setup, overstay)
	if last < 0 || !slices.Contains(s.meanwhile, keepalive("holder")) {
		return false
	}
	s.setup = s.setup[:last]
	return slices.ContainsFunc(e.serialOrders(s), got.equals)
}

// 3. An acquire answers "lost" instead of "held" if its session ends just after it was chosen for the
// grant. All else must be as in the serial order in which the grant comes first, and ends with the session.
func (e *engine) grantHasEnded(s scenario, got outcome, serial []outcome) bool {
	_, arguments, _ := strings.Cut(s.stopped, "_acquire('")
	session, _, _ := strings.Cut(arguments, "'")
	if got.answers[0] != "lost" || !slices.Contains(s.meanwhile, end(session)) {
		return false
	}
	return slices.ContainsFunc(serial, func(o outcome) bool {
		return strings.HasPrefix(o.answers[0], "held") && got.with(0, o.answers[0]).equals(o)
	})
}

// 4. A poll without a key answers "waiting" at once while the stopped call has the lock's mutex, and so
// does not notice an expired session. All else must be as in a serial order without that poll. Its waiter
// is notified of a grant, and polls again in any case.
func (e *engine) pollIsSkipped(s scenario, got outcome, _ []outcome) bool {
	for i, c := range s.meanwhile {
		if got.answers[1+i] != "waiting" || !slices.Contains(s.setup, c) || strings.Contains(c, "'plain'") {
			continue
		}
		without := scenario{s.setup, s.stopped, slices.Delete(slices.Clone(s.meanwhile), i, i+1)}
		rest := outcome{slices.Delete(slices.Clone(got.answers), 1+i, 2+i), got.state}
		if slices.ContainsFunc(e.serialOrders(without), rest.equals) || e.expiryIsPostponed(without, rest, nil) {
			return true
		}
	}
	return false
}

// with returns a copy of o that has another answer.
func (o outcome) with(index int, answer string) outcome {
	o.answers = slices.Clone(o.answers)
	o.answers[index] = answer
	return o
}
