package service

import (
	"context"
	"errors"
	"strconv"
	"time"

	"holdfast/internal/driver"
	"holdfast/internal/server/auth"
	"holdfast/internal/server/node"
	"holdfast/internal/server/relay"
	"holdfast/internal/state/core"
	"holdfast/internal/state/nodeloop"
	"holdfast/internal/state/policy"
)

const (
	// recheckEvery is how soon idle calls notice a changed credential or right.
	recheckEvery = time.Second
	// syncTimeout bounds a follower's attempt to catch up with the leader's policy.
	syncTimeout = 2 * time.Second
)

// One of these is in the chain of the error for a caller that the policy does not know.
var (
	ErrNoCredential = errors.New("no credential")
	ErrBadToken     = errors.New("invalid token")
)

// access is a caller's identity under one policy and one set of operator tokens.
type access struct {
	auth.Subject
	applied    *node.AppliedPolicy
	generation uint64
	began      time.Time
	usage      *usage // nil without a policy
	// formerID is the identity that the caller had before its credential was removed
	// during this call, or before its login expired.
	formerID policy.ID
	expired  time.Time // of such a login
}

func (a *access) actor() core.Actor { return core.Actor{ID: a.Identity.ID, Policy: a.applied.Revision} }

var withoutPolicy = &access{Subject: auth.Subject{Identity: policy.Unrestricted}, applied: new(node.AppliedPolicy)}

// access returns the caller's current identity, from any goroutine. Unless something
// has changed it costs three atomic loads, so streams call it for each frame.
func (c *Call) access() *access {
	applied := c.s.node.Policy()
	if applied.Policy == nil {
		if reason := c.s.cfg.Auth.NeedsPolicy(c.caller); reason != "" {
			return c.s.lockedOut(applied, reason)
		}
		return withoutPolicy
	}
	a, generation := c.resolved.Load(), c.s.cfg.Auth.Generation()
	if a == nil || a.applied != applied || a.generation != generation {
		a = c.resolve(a, applied, generation)
		c.resolved.Store(a)
	}
	if !a.LoginExpires.IsZero() {
		c.extendLogin(a)
	}
	return a
}

// resolve identifies the caller under a policy. old is its previous access, or nil.
func (c *Call) resolve(old *access, applied *node.AppliedPolicy, generation uint64) *access {
	a := &access{Subject: c.s.cfg.Auth.Resolve(applied.Policy, c.caller), applied: applied, generation: generation, began: time.Now()}
	if c.caller.Forwarded && c.s.cfg.OpenPeers {
		a.Subject = auth.Subject{Identity: policy.Nobody, Credential: "the call was forwarded without TLS between members: call the leader directly"}
	}
	if old != nil {
		a.began = old.began
	}
	if c.checkLogin(a); old != nil && a.formerID == 0 && (a.Identity == policy.Nobody || a.Identity.Name == policy.Anonymous) {
		c.loseCredential(old, a)
	}
	a.usage = c.s.usageOf(a.Identity.ID)
	return a
}

// loseCredential adjusts the access of a call in progress that has no identity of its own.
func (c *Call) loseCredential(old, a *access) {
	if a.formerID, a.expired = old.formerID, old.expired; old.Identity == policy.Nobody || old.Identity.Name == policy.Anonymous {
		return
	}
	a.formerID = old.Identity.ID
	switch who := a.applied.ByID(a.formerID); {
	case c.queueing && who != policy.Nobody && who != policy.ServerOperator:
		// As for native locks, a waiter needs its identity's right, not one credential.
		a.Subject = auth.Subject{Identity: who, Credential: old.Credential}
	case old.HasCertificate() && c.renewing.Load() && c.read.abort != nil:
		// etcd clients present a replaced certificate only on a new connection.
		go c.read.abort()
	}
}

func (c *Call) identity() *policy.Identity { return c.access().Identity }

// deny returns the error for a caller that lacks something, or nil for "".
func (c *Call) deny(a *access, lacks string) error {
	switch {
	case lacks == "":
		return nil
	case a.Identity.Name == policy.Anonymous && len(c.caller.CertNames) > 0:
		return Deny(driver.Anonymous, "permission denied: identity %q lacks %s, and %s",
			a.Identity.Name, lacks, c.caller.UnlistedCertificate())
	case a.Identity.Name == policy.Anonymous:
		return Deny(driver.Anonymous, "permission denied: identity %q lacks %s", a.Identity.Name, lacks)
	case a.Identity != policy.Nobody:
		return Deny(driver.LacksRight, "permission denied: identity %q lacks %s", a.Identity.Name, lacks)
	}
	e := Deny(driver.Anonymous, "authentication required: %s", a.Credential)
	if e.Err = ErrNoCredential; c.caller.HasToken() {
		e.Err = ErrBadToken
	}
	return e
}

// check decides by this member's policy. Reads call it after they have their state.
func (c *Call) check(n need) error {
	a := c.access()
	return c.deny(a, n(a.Identity))
}

// authorize is check, but a follower catches up before it refuses, so that a new
// credential or right works on every member at once.
func (c *Call) authorize(ctx context.Context, n need) error {
	if c.check(n) == nil {
		return nil
	}
	c.s.syncPolicy(ctx)
	return c.check(n)
}

// syncPolicy waits until this member has the leader's policy and keys. Without a
// leader in reach it gives up, and the member goes on with what it has.
func (s *Service) syncPolicy(ctx context.Context) {
	st := s.node.Status()
	if st.LeaderID == 0 || st.LeaderID == st.NodeID || !s.cfg.Forward || s.keys.calls == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	if res := s.keys.calls.Call(ctx, st.LeaderID, relay.Request{Kind: relay.ReadRevision}); res.Err == nil && s.awaitPolicy(ctx, res.Policy) {
		s.keys.seen.raise(res.Revision, res.Compacted)
		_, _ = s.localKeys(ctx, true)
	}
}

// awaitPolicy reports whether this member reaches a revision of the policy in time.
func (s *Service) awaitPolicy(ctx context.Context, revision uint64) bool {
	for p := s.node.Policy(); p.Revision < revision; p = s.node.Policy() {
		select {
		case <-p.Replaced:
		case <-time.After(holdTime):
			return false
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// followOperatorTokens reloads the token file on an exposed member or under a policy, because its
// tokens then authorize streams and watches too.
func (s *Service) followOperatorTokens() {
	for tick := time.Tick(recheckEvery); ; {
		select {
		case <-s.node.Done():
			return
		case <-tick:
			if s.cfg.Exposed || s.node.Policy().Policy != nil {
				s.cfg.Auth.Reload()
			}
		}
	}
}

// operator returns the credential with which the caller may operate a lock, or the
// cluster if lock is empty. Under a policy, being on the server's machine is none.
func (c *Call) operator(ctx context.Context, lock string) (credential string, err error) {
	if credential, err = c.operatorNow(lock); err != nil {
		c.s.syncPolicy(ctx)
		return c.operatorNow(lock)
	}
	return credential, nil
}

func (c *Call) operatorNow(lock string) (credential string, err error) {
	n := onLock(policy.Operate, lock)
	if lock == "" {
		n = onAllLocks(policy.Operate)
	}
	c.s.cfg.Auth.Reload()
	a := c.access()
	if err := c.deny(a, n(a.Identity)); err != nil {
		return c.deniedCredential(a), err
	}
	if credential, err = c.operatorCredential(); err != nil {
		return c.deniedCredential(a), Deny(driver.NotOperator, "%v", err)
	}
	return credential, nil
}

// deniedCredential says for the audit what is known of a caller that is no operator.
func (c *Call) deniedCredential(a *access) string {
	identity, certificate := a.Identity.Name, c.caller.CertificateName()
	switch {
	case certificate == "":
		return unless(identity == "", "identity "+identity)
	case identity == "":
		return "certificate " + certificate
	case identity == policy.Anonymous:
		return "identity " + identity + " (certificate " + certificate + ")"
	}
	return "identity " + identity
}

// operatorCredential returns the credential with which the caller may act as an operator.
func (c *Call) operatorCredential() (string, error) {
	if a := c.access(); a != withoutPolicy {
		return c.s.cfg.Auth.Confirm(c.caller, a.Subject)
	}
	return c.s.cfg.Auth.Operator(c.caller)
}

// AdmitProfiling returns an error if there is a policy and the caller is no operator.
func (c *Call) AdmitProfiling(ctx context.Context) error {
	return c.authorize(ctx, onAllLocks(policy.Operate))
}

// admitRequest authorizes and meters a request that may be resent. A copy of one that
// was executed always passes: it adds nothing, and a refusal would hide its outcome.
func (c *Call) admitRequest(ctx context.Context, cmd core.Command, n need) error {
	refusal := c.check(n)
	if _, frees := cmd.(core.Delete); refusal == nil && !frees {
		if refusal = c.meter(ctx); refusal == nil {
			return nil
		}
	}
	if err := c.pace(ctx); err != nil || refusal == nil {
		return err
	}
	retry := false
	err := c.s.node.View(ctx, false, func(r nodeloop.Reading) { retry = nodeloop.IsRetry(r.State, cmd) })
	if err != nil || retry {
		return noEffect(err) // a follower leaves the decision to the leader
	}
	return refusal
}

func quote(name string) string { return strconv.Quote(Clip(name)) }
