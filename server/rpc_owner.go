package server

import (
	"context"
	"crypto/subtle"
	"fmt"
	"slices"
	"time"

	"holdfast/driver"
	"holdfast/server/core"
	"holdfast/server/internal/node"
	"holdfast/wire"
	"holdfast/wire/holdfastv1"
)

// claim is a session that somebody says is theirs, and what the state says of
// that.
type claim struct {
	id    core.SessionID
	shown [32]byte // hash of the secret that the caller showed
	kept  [32]byte // hash of the session's secret
	ttl   time.Duration
	found bool
	err   error // why the caller may not speak for the session; nil if it may
}

// claimOf reads a claim. What is wrong with it is its error.
func claimOf(ref *holdfastv1.SessionRef) *claim {
	if ref == nil {
		return &claim{err: invalid(`session is missing: want "session":{"id":…,"secret":…}`)}
	}
	if err := checkSessionID(ref.GetId()); err != nil {
		return &claim{err: err}
	}
	secret, err := wire.ParseSecret(ref.GetSecret())
	if err != nil {
		return &claim{err: invalid("session.%v", err)}
	}
	return &claim{id: core.SessionID(ref.GetId()), shown: secret.Hash()}
}

// claimsAView is how many claims are looked up in one turn of the node's loop.
const claimsAView = 1000

// owner returns the session that ref names, if its secret proves that the
// caller owns it. It is urgent if the call is: what keeps a session alive or
// frees a lock gets in when new work is refused.
func (s *service) owner(ctx context.Context, ref *holdfastv1.SessionRef, urgent bool) (core.SessionID, error) {
	c := claimOf(ref)
	s.prove(ctx, urgent, []*claim{c})
	return c.id, c.err
}

// prove settles claims, many in one look at the state. That a session does not
// exist is said only after leadership was confirmed: a node that was deposed
// without knowing it must not tell a client that a session opened elsewhere is
// lost.
func (s *service) prove(ctx context.Context, urgent bool, claims []*claim) {
	for _, stale := range []bool{true, false} {
		var open []*claim
		for _, c := range claims {
			if c.err == nil && !c.found {
				open = append(open, c)
			}
		}
		for some := range slices.Chunk(open, claimsAView) {
			err := node.ViewUrgent(ctx, s.node, stale, urgent, func(r Reading) {
				for _, c := range some {
					c.look(r.State)
				}
			})
			if err != nil {
				for _, c := range some {
					c.err = nothingDone(err)
				}
			}
		}
	}
	for _, c := range claims {
		switch {
		case c.err != nil:
		case !c.found:
			c.err = lostSession(c.id)
		case subtle.ConstantTimeCompare(c.kept[:], c.shown[:]) != 1:
			s.metrics.denied.Inc()
			s.log.Warn("wrong secret for a session", "session", uint64(c.id))
			c.err = &driver.Error{Kind: driver.Denied, Outcome: driver.No, Msg: fmt.Sprintf("the secret is not that of session %d", c.id)}
		}
	}
}

// look asks the state for the session. It runs on the node's loop.
func (c *claim) look(s *core.State) {
	var t core.SessionTiming
	if c.kept, c.found = s.SessionSecretHash(c.id); c.found {
		t, _ = s.SessionTiming(c.id)
		c.ttl = t.TTL
	}
}

func lostSession(id core.SessionID) error {
	return &driver.Error{Kind: driver.SessionLost, Outcome: driver.No, Msg: fmt.Sprintf("session %d does not exist (any more): it ended or ran out, and all that it held and waited for with it; open a new one", id)}
}
