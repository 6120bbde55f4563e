package core

import (
	"errors"
	"fmt"
	"slices"

	"holdfast/internal/state/keyspace"
	"holdfast/internal/state/policy"
)

// The service layer authorizes callers. This file has the checks that depend on the
// order of the log: ownership, and rights that change while a request is under way.

// PolicyVersion is the cluster version that adds the access policy and owners.
const PolicyVersion = KeyspaceVersion

// RotationVersion is the cluster version that adds plain prefixes to the policy, and
// lets sessions and leases follow their credentials through its changes.
const RotationVersion = LargeRequestVersion

// SetPolicy replaces the access policy, or removes it if Document is empty. Waiters
// that lose their right leave their queues. No session or grant ends.
type SetPolicy struct{ Document string }

// Adopt makes a caller the holder of a session; see [State.Adoptable].
type Adopt struct {
	Session    SessionID
	Owner      uint64
	Credential policy.Credential // needs [RotationVersion]
}

func (SetPolicy) command() {}
func (Adopt) command()     {}

// Actor is the identity for which a member authorized a keyspace command, and the
// revision of the policy that it used.
type Actor struct{ ID, Policy uint64 }

// Errors of keyspace commands under a policy.
var (
	ErrDenied        = errors.New("permission denied")
	ErrPolicyChanged = errors.New("the request was authorized under another access policy")
)

// Policy returns the access policy, or nil, and the number of times it has changed.
func (s *State) Policy() (p *policy.Policy, revision uint64) { return s.policy, s.policyRevision }

func (t *step) setPolicy(c SetPolicy) Result {
	if t.version < PolicyVersion {
		return refuse(rulePolicyVersion)
	}
	unchanged := (t.policy == nil && c.Document == "") || (t.policy != nil && t.policy.Stored == c.Document)
	if err := t.loadPolicy(c.Document); err != nil {
		return (&refusal{rule: rulePolicy}).saying(err)
	}
	t.policyRevision++
	t.reassignSessions()
	var waits []*wait
	t.waits.Ascend(func(w *wait) bool {
		waits = append(waits, w)
		return true
	})
	t.dropDenied(waits)
	return Result{Status: Done, Number: t.policyRevision, Unchanged: unchanged}
}

func (s *State) loadPolicy(document string) (err error) {
	var p *policy.Policy
	if document != "" {
		if p, err = policy.Compile(document); err == nil {
			err = s.checkPolicyVersion(p)
		}
	}
	if err == nil {
		s.policy = p
	}
	return err
}

// checkPolicyVersion returns an error if p needs a newer cluster version.
func (s *State) checkPolicyVersion(p *policy.Policy) error {
	if feature := p.Document.Extension(); feature != "" && s.version < RotationVersion {
		return fmt.Errorf("%s needs cluster version %d, and the cluster has version %d: upgrade every member", feature, RotationVersion, s.version)
	}
	if s.version < ArchiveVersion && p.Document.Sets(policy.MaxRemember) {
		return fmt.Errorf("the %s quota needs cluster version %d, and the cluster has version %d: upgrade every member", policy.MaxRemember, ArchiveVersion, s.version)
	}
	return nil
}

// dropDenied refuses the waits whose owners may not take the lock.
func (t *step) dropDenied(waits []*wait) {
	var touched []string
	for _, w := range waits {
		if !t.owner(t.mustSession(w.session).who.owner).Can(policy.Lock, w.lock) {
			t.leave(w, CauseOperator, outcome{status: Refused, refusal: &refusal{rule: ruleDenied, lock: w.lock}})
			touched = append(touched, w.lock)
		}
	}
	t.settleAll(touched)
}

// owner returns the identity with an ID. What has no owner is not restricted here.
func (s *State) owner(id policy.ID) *policy.Identity {
	if id == 0 {
		return policy.Unrestricted
	}
	return s.policy.ByID(id)
}

// ReplacesPublished reports whether a put would replace a value that another caller
// published with its grant.
func (s *State) ReplacesPublished(c Put) bool {
	l, _ := s.lock(c.Lock)
	g, ok := s.grant(l.valueGrant)
	return ok && c.Session != g.Session && !s.bears(c, g)
}

// bears reports whether a put has a grant's token. Readers see tokens, so under a
// policy one counts only together with its owner's identity.
func (s *State) bears(c Put, g *grant) bool {
	owner := s.mustSession(g.Session).who.owner
	return c.Token == g.Generation && (s.policy == nil || owner == 0 || owner == c.Owner)
}

// putRight reports whether a put's identity may make it. Without the write right it
// must bear a grant of the lock, and the value then ends with that grant.
func (s *State) putRight(c Put) (endsWith uint64, ok bool) {
	if s.owner(c.Owner).Can(policy.Write, c.Lock) {
		return 0, true
	}
	s.eachHolder(c.Lock, func(g *grant) bool {
		endsWith, ok = g.Number, s.bears(c, g)
		return !ok
	})
	return endsWith, ok && !c.Bind
}

// ActorOf returns the identity for which a keyspace request runs, or
// [ErrPolicyChanged] if it must be authorized again.
func ActorOf(p *policy.Policy, revision uint64, a Actor) (*policy.Identity, error) {
	if p != nil && a.Policy != revision {
		return nil, ErrPolicyChanged
	}
	who := p.ByID(a.ID)
	if who == policy.Nobody { // a removed identity has no rights, but still owns its leases
		who = &policy.Identity{Rights: who.Rights, ID: a.ID}
	}
	return who, nil
}

func (s *State) actorOf(c Command) (*policy.Identity, error) {
	var a Actor
	switch c := c.(type) {
	case KVTxn:
		a = c.Actor
	case KVCompact:
		a = c.Actor
	case OpenLease:
		a = c.Actor
	case RevokeLease:
		a = c.Actor
	case BindLease:
		a = c.Actor
	case ExtendLogin:
		a = c.Actor
	default:
		return policy.Nobody, nil
	}
	return ActorOf(s.policy, s.policyRevision, a)
}

func (t *step) applyTxn(who *policy.Identity, txn *keyspace.Txn) (keyspace.Result, error) {
	keys := t.mutableKeys()
	if t.policy == nil {
		return keys.Apply(txn)
	}
	before := t.AccountOf(who.ID)
	return keys.ApplyAs(txn, who.ID, func(changes []keyspace.Event) error {
		for _, e := range changes {
			if !mayChange(who, keys, e) {
				return ErrDenied
			}
		}
		return checkGrowth(who, before, t.AccountOf(who.ID))
	})
}

// mayChange lets an identity attach keys to its own leases only. Without the write
// right it can change no other keys.
func mayChange(who *policy.Identity, keys *keyspace.Store, e keyspace.Event) bool {
	own := func(kv *keyspace.KeyValue) bool { return kv.Lease != 0 && who.Controls(keys.LeaseOwner(kv.Lease)) }
	if lease := e.KV.Lease; lease != 0 && (e.Prev == nil || e.Prev.Lease != lease) && !ownsLease(who, keys, lease) {
		return false
	}
	if who.Keys[policy.Write].Has(string(e.KV.Key)) {
		return true
	}
	return (e.Prev == nil || own(e.Prev)) && (e.Deleted() || own(e.KV))
}

// ownsLease decides by a lease's keys if it is older than the policy.
func ownsLease(who *policy.Identity, keys *keyspace.Store, lease int64) bool {
	if owner := keys.LeaseOwner(lease); owner != 0 || who.CanAll(policy.Operate) {
		return who.Controls(owner)
	}
	return !slices.ContainsFunc(keys.LeaseKeys(lease), func(key []byte) bool { return !who.Keys[policy.Lock].Has(string(key)) })
}

func (t *step) revokeLease(who *policy.Identity, lease int64) error {
	id, ok := t.LeaseSession(lease)
	switch {
	case !ok:
		return keyspace.ErrLeaseNotFound
	case !ownsLease(who, t.keys, lease):
		return ErrDenied
	}
	t.endSession(id, CauseEnded, "")
	return nil
}

// LocksIn is [State.Locks] for the names in a set. Other locks cost it nothing.
func (s *State) LocksIn(names policy.Set, prefix, after string, limit int) (out []LockView) {
	wanted := policy.Set{policy.Prefix(prefix)}
	for _, r := range names.From(max(prefix, after)) {
		if len(out) >= limit || !wanted.Overlaps(r) {
			break
		}
		s.eachLock(max(r.From, prefix, after), func(l *lock) bool {
			more := len(out) < limit && wanted.Has(l.name) && policy.Set{r}.Has(l.name)
			if more && l.name != after {
				out = append(out, s.lockView(l, MaxHoldersListed, 1))
			}
			return more
		})
	}
	return out
}

// SessionsOf is [State.Sessions] for the sessions of one owner.
func (s *State) SessionsOf(owner uint64, after SessionID, limit int) (out []SessionView) {
	budget := maxPlaceScan
	ascendTable(s.sessions, session{id: after}, func(x session) bool {
		if x.id != after && x.who.owner == owner && len(out) < limit {
			out = append(out, s.sessionView(x, &budget))
		}
		return len(out) < limit
	})
	return out
}

func quotaText(q policy.Quota, advice string) string {
	return fmt.Sprintf("the identity's %s quota is exceeded: %s; see 'holdfast auth whoami'", q, advice)
}
