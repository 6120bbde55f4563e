package core

import (
	"math"

	"holdfast/internal/state/policy"
)

// QueuedRequest is a waiting request, without its place in the queue.
type QueuedRequest struct {
	WaitView
	Limit    uint32
	HasValue bool // it will publish a value with its grant
}

func (s *State) queuedRequest(w *wait) QueuedRequest {
	return QueuedRequest{
		WaitView: s.waitView(w, s.mustSession(w.session), 0),
		Limit:    w.limit,
		HasValue: w.value != nil,
	}
}

// EachQueue calls fn for the locks that have waiters, by name, until it returns
// false. Its cost does not depend on the other locks, or on the lengths of queues.
func (s *State) EachQueue(fn func(head QueuedRequest, length int) bool) {
	w, more := s.waits.Min()
	for more && fn(s.queuedRequest(w), int(s.mustLock(w.lock).waiters)) {
		w, more = firstFrom(s.waits.Tree, &wait{ask: ask{lock: w.lock}, ticket: math.MaxUint64})
	}
}

// QueuedRequests returns the waiting requests of a session.
func (s *State) QueuedRequests(id SessionID) (out []QueuedRequest) {
	for _, w := range s.waitsOf(id) {
		out = append(out, s.queuedRequest(w))
	}
	return out
}

// EndedGrant is a grant that the retained events show to have ended.
type EndedGrant struct {
	Event          // of kind EventReleased
	Granted *Event // of kind EventGranted, if that is still retained
	Revoked *Event // of kind EventRevoked, if it was revoked before it ended
}

// Operators returns who revoked the grant, and who ended it at once after that. Either may be empty.
func (g *EndedGrant) Operators() (revokedBy, freedBy string) {
	switch {
	case g.Revoked == nil:
		return g.By, ""
	case g.Burnt == g.Revoked.Burnt: // the leader freed it, in the name of its revocation
		return g.Revoked.By, ""
	}
	return g.Revoked.By, g.By
}

// EndedGrants returns up to limit grants of a lock, the last to end first, and the
// clock of the oldest retained event.
func (s *State) EndedGrants(lock string, limit int) (ended []EndedGrant, since Clock) {
	index := map[uint64]int{}
	for i := s.events.len() - 1; i >= 0; i-- {
		e := &s.events.at(i).Event
		if since = e.Clock; e.Lock != lock {
			continue
		}
		switch at, listed := index[e.Grant]; {
		case e.Kind == EventReleased && len(ended) < limit:
			index[e.Grant] = len(ended)
			ended = append(ended, EndedGrant{Event: *e})
		case e.Kind == EventRevoked && listed:
			ended[at].Revoked = new(*e)
		case e.Kind == EventGranted && listed:
			ended[at].Granted = new(*e)
		}
	}
	return ended, since
}

// SessionOwner returns the identity that owns a session, and the session's ID in the
// etcd API if it is a lease. Either is 0 if there is none.
func (s *State) SessionOwner(id SessionID) (owner uint64, lease int64) {
	if x, ok := s.session(id); ok {
		return x.who.owner, x.who.lease
	}
	return 0, 0
}

// CountLocksIn is [State.LockCount] for the names in a set.
func (s *State) CountLocksIn(names policy.Set) (n int) {
	if names.Covers(policy.Range{}) {
		return s.LockCount()
	}
	for _, r := range names {
		ascendTable(s.locks, lockEntry{name: r.From}, func(e lockEntry) bool {
			inside := r.To == "" || e.name < r.To
			if inside {
				n++
			}
			return inside
		})
	}
	return n
}

var quotaRules = map[string]policy.Quota{
	rules[ruleSessionQuota].text: policy.Sessions, rules[ruleLockQuota].text: policy.Locks, rules[ruleByteQuota].text: policy.StoredBytes,
	rules[ruleTTLQuota].text: policy.MaxTTL, rules[ruleClosingQuota].text: policy.MaxClosing, rules[ruleRememberQuota].text: policy.MaxRemember,
}

// Quota returns the identity's quota that caused the refusal, if one did.
func (r *Refusal) Quota() (policy.Quota, bool) {
	q, ok := quotaRules[r.Msg]
	return q, ok
}
