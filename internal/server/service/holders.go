package service

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"holdfast/internal/driver"
	"holdfast/internal/server/node"
	"holdfast/internal/server/relay"
	"holdfast/internal/state/core"
	"holdfast/internal/state/keyspace"
	"holdfast/internal/state/policy"
)

// This file keeps sessions and leases with their clients while credentials change, and
// ends the renewals of those whose credential was removed.

// rotation is the service's state for changes of policies and credentials.
type rotation struct {
	applying sync.Mutex // each policy must succeed the one before
	writing  sync.Map   // see [Service.writeInBackground]
}

// credential returns what a session or lease records of its caller.
func (c *Call) credential(a *access) policy.Credential {
	if !c.caller.HasToken() && len(c.caller.CertNames) == 0 {
		return ""
	}
	return a.Record(c.caller)
}

// adoption returns the command that makes the caller the holder of a session.
func (c *Call) adoption(id core.SessionID) core.Adopt {
	a := c.access()
	return core.Adopt{Session: id, Owner: a.Identity.ID, Credential: c.credential(a)}
}

// adoptAttached gives the sessions of open streams their owners under a new policy.
// Other sessions get theirs when their secret is next presented.
func (s *Service) adoptAttached(ctx context.Context) {
	state, _, err := s.snapshot(ctx, true)
	if err != nil {
		return // the streams end with this leader, and their sessions attach again
	}
	var commands []core.Adopt
	for id, at := range s.attachments.all() {
		if cmd := at.stream.call.adoption(id); state.Adoptable(cmd) {
			commands = append(commands, cmd)
		}
	}
	for batch := range slices.Chunk(commands, claimsPerView) {
		for _, cmd := range batch[1:] {
			s.node.Submit(cmd, nil)
		}
		if _, err := s.do(ctx, batch[0]); err != nil {
			return
		}
	}
}

// adoptWhileWaiting is adoptAttached for the session of a unary call that waits.
func (c *Call) adoptWhileWaiting(ctx context.Context, since *node.AppliedPolicy, id core.SessionID) {
	select {
	case <-since.Replaced:
		c.s.node.Submit(c.adoption(id), nil)
	case <-ctx.Done():
	}
}

// checkRenewable returns an error if a session's credential was removed longer ago than
// the policy's grace period.
func checkRenewable(s *core.State, id core.SessionID) error {
	if end, ok := s.RenewalEnd(id); ok && !time.Now().Before(end) {
		return Deny(driver.LacksRight, "permission denied: the credential of session %d was removed from the access policy, and its renewal-grace has ended", id)
	}
	return nil
}

// closeLapsedStreams closes each stream that carries a session whose renewals have ended.
// Keepalives on a stream are not checked, but the next attach is. A client that has a
// valid credential by now loses nothing.
func (s *Service) closeLapsedStreams() {
	reason := unknownEffect(Refuse(driver.Unavailable, "the stream's credential was removed from the access policy: connect again with a valid one"))
	for {
		applied, wait := s.node.Policy(), time.Duration(math.MaxInt64)
		if applied.Policy != nil {
			wait = s.closeLapsed(reason)
		}
		select {
		case <-s.node.Done():
			return
		case <-applied.Replaced:
		case <-time.After(wait):
		}
	}
}

// closeLapsed returns when to look again. It looks at least once a minute, because a
// session can be opened just as its credential is removed.
func (s *Service) closeLapsed(reason error) (wait time.Duration) {
	state, _, err := s.snapshot(s.stopping, true)
	if err != nil {
		return recheckEvery
	}
	wait, ends := time.Minute, state.RenewalEnds()
	if len(ends) == 0 {
		return wait
	}
	attached := s.attachments.all()
	for id, end := range ends {
		wait = min(wait, max(time.Until(end), recheckEvery))
		if at, ok := attached[id]; ok && !time.Now().Before(end) {
			at.stream.Close(reason)
		}
	}
	return wait
}

func (s *Service) leaseHolder(lease int64) policy.Holder {
	store, _, _ := s.node.Keys()
	return policy.Holder(store.LeaseHolder(lease))
}

// renewsAs returns the owner for which a caller renews a lease. That is its identity,
// unless the lease is one that its removed or expired credential may still renew.
func (c *Call) renewsAs(a *access, h policy.Holder) policy.ID {
	switch own, now := a.formerID != 0 && a.formerID == h.Owner, time.Now(); {
	case a.applied.Policy == nil || a.applied.Lapsed(h, now):
	case own && !a.expired.IsZero():
		// Before cluster version 6, use did not extend a login, and leases had no credential.
		if h.Credential == "" || now.Sub(a.expired) < a.applied.RenewalGrace() {
			return h.Owner
		}
	case h.Withdrawn != 0 && (own || c.caller.Presents(h.Credential)):
		return h.Owner
	}
	return a.Identity.ID
}

// mayRenew runs on the leader. It goes by the owner's ID, which stays valid when its
// identity is removed. A member with an older policy cannot prolong a removed credential.
func (s *Service) mayRenew(r relay.Request) bool {
	h := s.leaseHolder(r.Lease)
	p := s.node.Policy()
	if p.Lapsed(h, time.Now()) && r.Actor.Policy != p.Revision {
		return false
	}
	return h.Owner == r.Actor.ID || p.ByID(r.Actor.ID).Controls(h.Owner)
}

// renew is one attempt of [Call.RenewLease].
func (c *Call) renew(ctx context.Context, lease int64, submitted func()) relay.Response {
	h := c.s.leaseHolder(lease)
	a := c.access()
	res := c.s.askLeader(ctx, relay.Request{Kind: relay.Renew, Lease: lease, Actor: core.Actor{ID: c.renewsAs(a, h), Policy: a.applied.Revision}}, submitted)
	if res.Err == nil && a.applied.Policy != nil && a.Identity != policy.Nobody && h.Owner == a.Identity.ID {
		if credential := c.credential(a); credential != "" && credential != h.Credential && a.takeExempt() {
			c.s.writeInBackground(lease, core.BindLease{Lease: lease, Credential: credential, Actor: a.actor()})
		}
	}
	return res
}

// renewAgain follows a denial. A new policy and the owners that it assigns become visible
// at slightly different moments, so a denial counts only once both members have caught up.
func (c *Call) renewAgain(ctx context.Context, lease int64) relay.Response {
	for {
		at := c.s.askLeader(ctx, relay.Request{Kind: relay.ReadRevision}, nil)
		if at.Err != nil || !c.s.awaitPolicy(ctx, at.Policy) {
			return relay.Response{Err: relay.ErrNoLeader}
		}
		if _, _, err := c.s.snapshot(ctx, true); err != nil { // runs after the policy's entry has been published
			return relay.Response{Err: relayError(err)}
		}
		c.claimLease(ctx, lease)
		res := c.renew(ctx, lease, nil)
		if !errors.Is(res.Err, core.ErrDenied) {
			return res
		}
		if res.Policy <= at.Policy {
			return relay.Response{Err: c.deny(c.access(), "ownership of the lease")}
		}
	}
}

// claimLease gives a lease to the caller if [core.State.MayClaim] allows it.
func (c *Call) claimLease(ctx context.Context, lease int64) {
	a := c.access()
	if a.Identity.Added == 0 || a.Identity.Controls(c.s.leaseHolder(lease).Owner) {
		return
	}
	state, _, err := c.s.snapshot(ctx, true)
	if err == nil && state.MayClaim(a.Identity, lease, policy.CertificateCredential(c.caller.CertNames...)) {
		// If this fails, the request that follows is denied.
		c.s.askLeader(ctx, relay.Request{Kind: relay.Write, Command: core.BindLease{Lease: lease, Credential: c.credential(a), Actor: a.actor()}}, nil)
	}
}

// claimLeases is claimLease for each lease to which a transaction attaches a key.
func (c *Call) claimLeases(ctx context.Context, txn *keyspace.Txn) {
	if c.identity().Added == 0 {
		return
	}
	for _, op := range slices.Concat(txn.Then, txn.Else) {
		switch op := op.(type) {
		case *keyspace.Put:
			c.claimLease(ctx, op.Lease)
		case *keyspace.Txn:
			c.claimLeases(ctx, op)
		}
	}
}
