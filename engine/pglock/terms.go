package pglock

import (
	"fmt"
	"time"

	"holdfast/fence"
	"holdfast/internal/base/jobtime"
	"holdfast/internal/driver"
	"holdfast/internal/engine/pgruns"
)

// checkTerms refuses the options that the engine lacks, and values beyond its limits.
func checkTerms(req driver.AcquireRequest) error {
	err := req.Check("pglock", driver.OptionOnceFor, driver.OptionMaxHold, driver.OptionLimit, driver.OptionShared)
	if err != nil {
		return err
	}
	invalid := &driver.Error{Kind: driver.Invalid, Outcome: driver.No, Lock: req.Lock}
	switch t := req.Terms; {
	case t.MaxHold > jobtime.MaxPeriod:
		invalid.Msg = fmt.Sprintf("option MaxHold %v: want at most 400 days", t.MaxHold)
	case t.Limit > pgruns.MaxPermits:
		invalid.Msg = fmt.Sprintf("limit %d is too high: PostgreSQL keeps at most %d permits of a lock", t.Limit, pgruns.MaxPermits)
	default:
		return nil
	}
	return invalid
}

// hasCompany reports whether a request may hold its lock together with others.
func hasCompany(t driver.Terms) bool { return t.Shared || t.Limit > 1 }

// acquireEntry returns the entry of a request, without the terms of a run.
func (s *session) acquireEntry(req driver.AcquireRequest) entry {
	own := s.entryOf("acquire", req.ID, req.Lock)
	own.OnlyTry = req.Try
	own.Permits = req.Terms.Limit
	own.Shared = req.Terms.Shared
	own.AwaitsLimit = req.Terms.AwaitsLimit
	own.MaxHoldMs = ceilMilliseconds(req.Terms.MaxHold)
	if req.Candidate {
		own.Kind = "candidate"
	}
	return own
}

// ceilMilliseconds rounds up, because a maximum hold of 0 would be none.
func ceilMilliseconds(d time.Duration) int64 { return (d + time.Millisecond - 1).Milliseconds() }

// isShared reports whether a token is a reader's.
func isShared(lock, tokenPrefix string) bool {
	token, err := pgruns.Token(lock, tokenPrefix)
	return err == nil && token.Mode == fence.Shared
}
