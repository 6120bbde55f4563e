package core

// A lock's limit is that of its holders or, without any, that of its first waiter. A request with
// another limit may wait for the holders to leave, as a writer does among readers (A5). Holders with
// different limits never meet, because the lower limit would then not hold.

// LimitsVersion is the cluster version from which the waiters of a lock can have different limits.
const LimitsVersion = 13

// permits returns the limit that c asks for.
func (c *Acquire) permits() uint32 { return max(c.Limit, 1) }

// acceptsLimit reports whether the limit of l lets c be granted or queued. A plain lock never mixes
// with permits: that is a mistake in a name, and not a change of a setting.
func (s *State) acceptsLimit(l *lock, c *Acquire) bool {
	if l.limit == c.permits() {
		return true
	}
	mayAwait := c.AwaitsLimit && !c.Try && s.version >= LimitsVersion
	return mayAwait && l.limit > 1 && c.Limit > 1
}

// adoptLimit gives a lock that has no holders the limit of its first waiter.
func (t *step) adoptLimit(l *lock, head *wait) {
	if l.holders == 0 && l.limit != head.limit {
		l.limit = head.limit
		t.putLock(l)
	}
}
