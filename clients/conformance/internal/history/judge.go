package history

import (
	"cmp"
	"fmt"
	"slices"
)

// A Rule names something that must not happen.
type Rule string

// The rules of holds and tokens, of work, and of answers.
const (
	Overlap    Rule = "overlapping holds"
	TokenOrder Rule = "tokens out of order"
	WrongToken Rule = "a token for other terms"

	MissingWork Rule = "missing work"
	LateWrite   Rule = "a late write"
	KeyRanAgain Rule = "a key ran again"

	Unexplained  Rule = "an unexplained answer"
	GaveUpEarly  Rule = "a wait ended early"
	IdleWait     Rule = "a wait for nothing"
	SlowRecovery Rule = "a slow recovery"
	Overstay     Rule = "a maximum hold without effect"
)

// A Violation is a broken rule, with the calls that show it.
type Violation struct {
	Rule  Rule
	Text  string
	Calls []*Call
}

// callsShown limits the other calls in a violation.
const callsShown = 6

// A judge collects the violations of one history.
type judge struct {
	*History
	byLock map[string][]*Call
	// outages has the times of each host's faults, in order and apart.
	outages    map[string][]span
	violations []Violation
}

// Judge returns the violations of a history in which every call has its answer.
func (h *History) Judge() []Violation {
	j := &judge{History: h, byLock: map[string][]*Call{}, outages: map[string][]span{}}
	for _, c := range h.Calls {
		for _, lock := range c.Locks {
			j.byLock[lock] = append(j.byLock[lock], c)
		}
	}
	for _, f := range h.Faults {
		j.outages[f.Host] = merged(append(j.outages[f.Host], span{f.From, f.To}))
	}
	j.checkLedger()
	for _, c := range h.Calls {
		j.checkHolds(c)
		j.checkMaxHold(c)
		j.checkWork(c)
		j.checkAnswer(c)
		j.checkWait(c)
	}
	for _, f := range h.Faults {
		j.checkRecovery(f)
	}
	return j.violations
}

func (j *judge) object(rule Rule, calls []*Call, format string, args ...any) {
	j.violations = append(j.violations, Violation{rule, fmt.Sprintf(format, args...), calls})
}

// neighbors returns the other calls that name one of c's locks.
func (j *judge) neighbors(c *Call) (others []*Call) {
	for _, lock := range c.Locks {
		for _, other := range j.byLock[lock] {
			if other != c && !slices.Contains(others, other) {
				others = append(others, other)
			}
		}
	}
	return others
}

// linked returns the neighbors of c, theirs, and so on. A set that holds one lock may be waiting for another.
func (j *judge) linked(c *Call) []*Call {
	all := []*Call{c}
	for i := 0; i < len(all); i++ {
		for _, other := range j.neighbors(all[i]) {
			if !slices.Contains(all, other) {
				all = append(all, other)
			}
		}
	}
	return all[1:]
}

// context returns c, and the latest of the calls that can have caused its answer.
func (j *judge) context(c *Call) []*Call {
	calls := slices.DeleteFunc(j.neighbors(c), func(other *Call) bool {
		isOtherKey := other.Key != c.Key && (c.Answer == Skipped || c.Answer == Closed)
		return other.Asked > c.Answered || isOtherKey
	})
	slices.SortFunc(calls, func(a, b *Call) int { return cmp.Compare(b.Asked, a.Asked) })
	return append(calls[:min(len(calls), callsShown)], c)
}

// disturbed reports whether a fault has hit a client during a span.
func (j *judge) disturbed(client *Client, during span) bool {
	return slices.ContainsFunc(j.outages[client.Host], during.overlaps)
}

// leaseMayEnd reports whether the lease under a call may have run out, although its client is correct.
// A long lease ends only after a fault that took a large part of it.
func (j *judge) leaseMayEnd(c *Call) bool {
	if c.Client.TTL < LongTTL {
		return true
	}
	recent := span{c.Asked - c.Client.TTL, c.Answered}
	return slices.ContainsFunc(j.outages[c.Client.Host], func(outage span) bool {
		return outage.overlaps(recent) && outage.to-outage.from > c.Client.TTL/3
	})
}

// revocationsOf returns the attempts to revoke a call's grant.
func (j *judge) revocationsOf(c *Call) (found []Revocation) {
	for _, r := range j.Revocations {
		// A reader can learn that its generation is revoked before its caller has seen the token.
		mayHaveJoined := c.Shared && c.Granted == 0 && c.Locks[0] == r.Token.Lock && r.At < c.Answered
		if mayHaveJoined || slices.Contains(c.Tokens, r.Token) {
			found = append(found, r)
		}
	}
	return found
}

// mayLose reports whether a correct client can have lost the call's grant.
func (j *judge) mayLose(c *Call) bool { return j.leaseMayEnd(c) || j.mayBeRevoked(c) }

func (j *judge) mayBeRevoked(c *Call) bool {
	return len(j.revocationsOf(c)) > 0 || (c.MaxHold != 0 && c.Answered-c.Asked >= c.MaxHold)
}
