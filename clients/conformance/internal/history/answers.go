package history

import (
	"slices"
	"time"
)

const (
	// patience is the least time for which a call without a wait tries to reach a service that does not answer.
	patience = 4 * time.Second
	// promptRelease is less than any client waits for the answer to a release. After a slower one, the
	// client may have returned and gone on trying.
	promptRelease = 500 * time.Millisecond
)

// checkAnswer demands a reason for each answer other than a success.
func (j *judge) checkAnswer(c *Call) {
	if c.metClose() && c.Answer != Skipped && c.Answer != Unanswered {
		return // closing ends calls with several errors
	}
	if !j.isExplained(c) {
		j.object(Unexplained, j.context(c), "nothing explains the answer %s of call %d", c.Answer, c.ID)
	}
}

func (j *judge) isExplained(c *Call) bool {
	switch c.Answer {
	case Succeeded, Killed:
		return true
	case WorkFailed:
		return c.Failed
	case Abandoned:
		return c.Abandoned != 0
	case Busy, HeldByYou:
		return len(j.rivals(c)) >= max(c.Limit, 1)
	case Skipped:
		return slices.ContainsFunc(j.callsForKey(c), func(run *Call) bool {
			isRunning := run != c && j.presence(run).overlaps(c.lifetime())
			// Its own earlier attempt counts as running until the service has ended that session.
			return j.mayHaveSucceeded(run, c.Answered) || (c.Wait == 0 && (isRunning || j.leaseMayEnd(c)))
		})
	case Closed:
		failedBefore := func(run *Call) bool { return j.mayHaveFailed(run, c.Answered) }
		return c.Key != "" && !c.RetryFailed && slices.ContainsFunc(j.callsForKey(c), failedBefore)
	case LockLost, SessionLost:
		return j.mayLose(c)
	case ReleasePending:
		return j.disturbed(c.Client, c.lifetime()) || c.Answered-c.Leaving >= promptRelease
	case GateRefused: // its grant has ended before it armed the gate, or an earlier holder's write is stuck
		mayBeStuck := func(other *Call) bool { return other.Write != "" && j.mayLose(other) }
		return j.leaseMayEnd(c) || slices.ContainsFunc(j.neighbors(c), mayBeStuck)
	case Unavailable:
		// A finite wait that ends early, or after a long time without a reason, is for checkWait.
		tookItsTime := c.hasFiniteWait() || c.Answered-c.Asked >= patience
		return tookItsTime || j.leaseMayEnd(c) || j.disturbed(c.Client, c.lifetime())
	}
	return false
}

func (c *Call) hasFiniteWait() bool { return c.Wait != 0 && c.Wait != Forever }

// rivals returns the calls that can have kept c from its grant. A call that has lost its lease and
// asked again is its own rival, until the service has ended its first session.
func (j *judge) rivals(c *Call) (rivals []*Call) {
	for _, other := range j.neighbors(c) {
		if j.presence(other).overlaps(c.waiting()) && j.conflict(other, c) {
			rivals = append(rivals, other)
		}
	}
	if j.leaseMayEnd(c) && c.Answered-c.Asked > promptRelease {
		rivals = append(rivals, c)
	}
	return rivals
}

// conflict reports whether c may have to wait for a call that is present.
func (j *judge) conflict(present, c *Call) bool {
	if !present.Shared || !c.Shared {
		return true
	}
	// Nobody joins a generation of readers after one of them was revoked or has lost its lease.
	return slices.ContainsFunc(append(j.neighbors(c), c), func(other *Call) bool {
		return other.Shared && other.Asked < c.Answered && j.mayLose(other)
	})
}

// presence returns the time in which the service may have known a call as a holder or a waiter.
func (j *judge) presence(c *Call) span {
	returnedPromptly := c.Leaving != 0 && c.Answered-c.Leaving < promptRelease
	released := returnedPromptly && (c.Answer == Succeeded || c.Answer == WorkFailed)
	if released && !j.disturbed(c.Client, c.lifetime()) && !j.mayLose(c) {
		return c.lifetime()
	}
	return span{c.Asked, j.cleanedUp(c) + Stall}
}

// cleanedUp returns when nothing but a stall can have kept the end of a call from the service.
func (j *judge) cleanedUp(c *Call) Instant {
	end := c.Answered
	for _, outage := range j.outages[c.Client.Host] {
		if outage.from <= end {
			end = max(end, outage.to)
		}
	}
	// Nobody repeats the messages of a process that has ended, and a dead holder's lock is free within two TTLs.
	undelivered := c.Client.Closing != 0 && c.Client.Closing < end+Stall && end > c.Answered
	if c.Answer == Killed || c.Answer == LockLost || undelivered {
		end += 2 * c.Client.TTL
	}
	return end
}

// checkWait checks that a call has waited as long as it was asked to, and no longer than it had to.
func (j *judge) checkWait(c *Call) {
	if c.metClose() {
		return
	}
	waiting := c.waiting()
	gaveUp := c.Granted == 0 && (c.Answer == Busy || c.Answer == HeldByYou || c.Answer == Unavailable)
	if gaveUp && c.hasFiniteWait() && waiting.to-waiting.from < c.Wait*9/10 {
		j.object(GaveUpEarly, []*Call{c}, "the answer %s came before the wait of %v had ended", c.Answer, c.Wait)
	}
	if c.Client.TTL < LongTTL {
		return // its sessions may keep ending before they are served
	}
	// Another waiter is no reason to wait, because both may be behind a lock that has leaked.
	reasons := slices.Clone(j.outages[c.Client.Host])
	for _, other := range j.linked(c) {
		reasons = append(reasons, j.outages[other.Client.Host]...)
		if other.Granted != 0 && j.conflict(other, c) {
			reasons = append(reasons, span{other.Granted, j.cleanedUp(other)})
		} else {
			reasons = append(reasons, span{other.Answered, j.cleanedUp(other)})
		}
	}
	if idle := longestGap(waiting, reasons); idle.to-idle.from > Stall {
		j.object(IdleWait, j.context(c), "call %d waited from %s to %s without a holder or a fault",
			c.ID, format(idle.from), format(idle.to))
	}
}

// checkRecovery keeps a client's own slowness from passing as part of a fault, which explains much.
func (j *judge) checkRecovery(f Fault) {
	var causes []span
	for _, other := range j.Faults {
		if other.Host == f.Host {
			causes = append(causes, span{other.From, other.Undone})
		}
	}
	idle := longestGap(span{f.Undone, f.To}, causes)
	if idle.to-idle.from <= Stall {
		return
	}
	waited := slices.DeleteFunc(slices.Clone(j.Calls), func(c *Call) bool {
		return c.Client.Host != f.Host || !c.waiting().overlaps(idle)
	})
	// A fragile client's sessions may keep ending before they are served.
	if len(waited) > 0 && waited[0].Client.TTL >= LongTTL {
		j.object(SlowRecovery, waited[:min(len(waited), callsShown)], "%s was not served from %s to %s, after this fault: %s",
			f.Host, format(idle.from), format(idle.to), f.Kind)
	}
}

// longestGap returns the longest part of whole that none of the spans covers.
func longestGap(whole span, spans []span) (longest span) {
	from := whole.from
	for _, s := range append(merged(spans), span{whole.to, whole.to}) {
		gap := span{from, min(s.from, whole.to)}
		if gap.to-gap.from > longest.to-longest.from {
			longest = gap
		}
		from = max(from, s.to)
	}
	return longest
}
