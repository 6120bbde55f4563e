package cluster

import (
	"context"
	"fmt"
	"time"

	"holdfast"
	"holdfast/fence"
	"holdfast/internal/driver"
	"holdfast/internal/wire"
	"holdfast/internal/wire/holdfastv1"
)

// Detach lets the session of g outlive this client. It raises the session's TTL to ttl,
// renews the lease, and stops using the session: the contexts of all its grants end, while
// the service keeps their locks. Any process that has the [Client.SessionProof], which
// must be taken first, can then call [Client.RenewDetached] and [Client.EndDetached].
//
// Wait for a lock with a short TTL and lengthen it only here. A waiter with a long TTL that
// dies is still granted the lock, and keeps it for that long.
//
// Acquire g with [holdfast.UntilClose], or release it before you close the client. After Detach,
// neither the release nor the close frees the lock at the service.
//
// After an error the client still owns the session. The error matches [holdfast.ErrNotHeld] or
// [holdfast.ErrSessionLost] if the grant was lost.
func (c *Client) Detach(ctx context.Context, g *holdfast.Grant, ttl time.Duration) error {
	if ttl < holdfast.MinTTL || ttl > holdfast.MaxTTL {
		return invalid(g.Lock(), "detach: the TTL is %v: want %v to %v", ttl, holdfast.MinTTL, holdfast.MaxTTL)
	}
	s := c.mux.HolderOf(g.Token())
	if s == nil || g.Err() != nil {
		return notHeld(g.Lock(), fmt.Sprintf("this client holds no grant with token %s", g.Token()))
	}
	req := &holdfastv1.ExtendSessionRequest{Session: s.Ref(), TtlMs: wire.MillisUp(ttl)}
	res, err := plainCall(ctx, c.mux, always, clients.ExtendSession, req)
	if err != nil {
		return err
	}
	if err := checkRevoked(res.GetAlive(), g.Lock()); err != nil {
		return err
	}
	if err := g.Err(); err != nil {
		return notHeld(g.Lock(), err.Error()) // the locker gave up meanwhile, and ends the session
	}
	s.MarkLost(&driver.Error{Kind: driver.SessionLost, Outcome: driver.No, Msg: "the session was detached"})
	return nil
}

// RenewDetached renews the lease of a detached session that holds t, and returns its TTL,
// which counts from the start of the call. If the lock was lost, the error matches
// [holdfast.ErrSessionLost] or [holdfast.ErrNotHeld].
func (c *Client) RenewDetached(ctx context.Context, proof string, t fence.Token) (time.Duration, error) {
	ref, err := parseProof(proof)
	if err != nil {
		return 0, err
	}
	res, _, e := timedCall(ctx, c.mux, always, clients.KeepAlive, &holdfastv1.KeepAliveRequest{Session: ref})
	if e != nil {
		return 0, e
	}
	if err := checkRevoked(res, t.Lock); err != nil {
		return 0, err
	}
	return wire.FromMillis(res.GetTtlMs()), nil
}

// EndDetached ends a detached session, which frees its locks. It succeeds if the session
// has ended already.
func (c *Client) EndDetached(ctx context.Context, proof string) error {
	ref, err := parseProof(proof)
	if err != nil {
		return err
	}
	if _, _, e := timedCall(ctx, c.mux, always, clients.EndSession, &holdfastv1.EndSessionRequest{Session: ref}); e != nil && e.Kind != driver.SessionLost {
		return e
	}
	return nil
}

// checkRevoked fails if a keepalive reports a revoked grant of the lock.
func checkRevoked(alive *holdfastv1.KeepAliveResponse, lock string) error {
	for _, r := range alive.GetRevoked() {
		if r.GetLock() != lock {
			continue
		}
		if r.GetBy() != "" {
			return notHeld(lock, fmt.Sprintf("grant %d was revoked by %q", r.GetGrant(), r.GetBy()))
		}
		return notHeld(lock, fmt.Sprintf("grant %d was revoked (%s)", r.GetGrant(), r.GetCause()))
	}
	return nil
}
