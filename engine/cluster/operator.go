package cluster

import (
	"context"
	"errors"
	"fmt"

	"holdfast/fence"
	"holdfast/internal/driver"
	"holdfast/internal/wire/holdfastv1"
)

// RevokeOptions are the settings of [Client.Revoke].
type RevokeOptions struct {
	// Now frees the lock immediately. This breaks the lease guarantee: the holder may
	// keep working until it is notified, and only gates stop it. Without Now, the holder
	// is notified and the lock is freed when it stops or its TTL elapses.
	Now bool
	// By names the operator to the holder and in the audit log. As in all operators' calls,
	// the server uses the name of the caller's credential instead, if there is one.
	By string
	// Audience, if not nil, also requests a signed revocation token; see [Client.Sequencer].
	Audience *string
}

// Revoked is the result of [Client.Revoke].
type Revoked struct {
	Revision uint64
	// Token is the revocation token. Arming a gate with it fences off the old holder. It
	// cannot be used to write.
	Token fence.Token
	// Sequencer is the signed token, if requested.
	Sequencer string
	// Note, if not empty, is a warning for the operator to read before arming a gate.
	Note string
	// Unchanged reports that an earlier call had already done all that this one asked for.
	Unchanged bool
}

// Revoke revokes a grant, identified by the grant number from [Client.Get]. It is an
// operator call. If the grant is no longer held, the error matches [holdfast.ErrNotHeld]
// and names the current holder. A call with an unknown outcome is not retried;
// inspect the lock before repeating it.
func (c *Client) Revoke(ctx context.Context, name string, grant uint64, o RevokeOptions) (*Revoked, error) {
	res, _, e := timedCall(ctx, c.mux, ifNot, clients.RevokeGrant,
		&holdfastv1.RevokeGrantRequest{Lock: name, Grant: grant, Now: o.Now, By: o.By, Audience: o.Audience})
	if e != nil {
		return nil, e
	}
	unchanged := res.GetRevision() == 0
	if unchanged && res.GetRevocationToken() == "" {
		return nil, notHeld(name, fmt.Sprintf("grant %d of lock %q was already revoked, and has ended", grant, name))
	}
	token, err := fence.ParseToken(res.GetRevocationToken())
	if err != nil {
		return nil, &driver.Error{Kind: driver.Internal, Outcome: driver.Yes, Lock: name, Msg: "revoked, but the revocation token is invalid: " + err.Error(), Err: err}
	}
	return &Revoked{
		Revision: res.GetRevision(), Token: token, Sequencer: res.GetRevocationSequencer(), Note: res.GetNote(),
		Unchanged: unchanged,
	}, nil
}

// ExpelSession ends another client's session and frees its locks immediately. It is
// an operator call; by names the operator in the audit log.
func (c *Client) ExpelSession(ctx context.Context, id uint64, by string) error {
	_, maybe, e := timedCall(ctx, c.mux, always, clients.ExpelSession,
		&holdfastv1.ExpelSessionRequest{SessionId: id, By: by})
	switch {
	case e == nil:
		return nil
	case maybe && (e.Kind == driver.NotFound || e.Kind == driver.SessionLost):
		return nil // an earlier try ended it
	}
	return e
}

// A GateMove describes the move of a gate to this service's domain.
type GateMove struct {
	Gate  string // kind and location, for display
	From  fence.Domain
	Token fence.Token // issued by this service
	By    string      // operator name for the audit log
}

// MoveGate calls move to move a gate to this service, writing audit records before
// and after. It is an operator call. If the first record cannot be written, move is
// not called. An error from move is returned unchanged. An error that wraps
// [ErrNotRecorded] means that the gate was moved.
func (c *Client) MoveGate(ctx context.Context, m GateMove, move func(context.Context) error) error {
	record := func(ctx context.Context, outcome string) error {
		_, _, e := timedCall(ctx, c.mux, always, clients.RecordMove, &holdfastv1.RecordMoveRequest{
			Lock: m.Token.Lock, Gate: m.Gate, From: m.From.String(), Token: m.Token.String(), Outcome: outcome, By: m.By,
		})
		if e != nil {
			return e
		}
		return nil
	}
	if err := record(ctx, "begun"); err != nil {
		return err
	}
	if err := move(ctx); err != nil {
		// The record "begun" without an end says enough if this fails.
		_ = record(context.WithoutCancel(ctx), "refused")
		return err
	}
	if err := record(context.WithoutCancel(ctx), "done"); err != nil {
		return fmt.Errorf("%w: %w", ErrNotRecorded, err)
	}
	return nil
}

// ErrNotRecorded is wrapped by [Client.MoveGate] when the gate was moved but the
// audit log records only the start of the move.
var ErrNotRecorded = errors.New("gate moved, but completion was not recorded in the audit log")
