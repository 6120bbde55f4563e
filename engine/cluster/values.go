package cluster

import (
	"context"

	"holdfast/engine/cluster/internal/mux"
	"holdfast/fence"
	"holdfast/internal/driver"
	"holdfast/internal/wire"
	"holdfast/internal/wire/holdfastv1"
)

// PutOptions are the settings of [Client.Put].
type PutOptions struct {
	// IfRevision, if not nil, must be the lock's ModifyRevision (0: no value
	// yet); otherwise nothing is changed, and the error matches
	// [holdfast.ErrConflict]. (Write IfRevision: new(lock.ModifyRevision).)
	IfRevision *uint64
	// Bind removes the value when this client's value session is closed or expires. See
	// [Client.Bound].
	Bind bool
	// Token, if not zero, must be the lock's current token; otherwise nothing
	// is changed, and the error matches [holdfast.ErrNotHeld].
	Token fence.Token
}

// DeleteOptions are the settings of [Client.Delete], as in [PutOptions].
type DeleteOptions struct {
	IfRevision *uint64
	Token      fence.Token
}

// Put sets a lock's value, whether or not the lock is held, and returns the lock's
// new ModifyRevision. The change is applied once even if the request is resent. After
// a conflict, [ConflictRevision] returns the actual revision. Replacing a value that
// was published with a grant needs the grant's token, or an operator's credential.
//
// Put and Delete use a session separate from the locker's, so losing a lock's lease
// does not remove bound values. Closing the client ends both sessions.
func (c *Client) Put(ctx context.Context, name string, value []byte, o PutOptions) (revision uint64, err error) {
	req := &holdfastv1.PutRequest{Lock: name, Value: value, IfRevision: o.IfRevision, Bind: o.Bind, Token: tokenText(o.Token)}
	return c.put(ctx, req)
}

func (c *Client) put(ctx context.Context, req *holdfastv1.PutRequest) (revision uint64, err error) {
	if len(req.Value) > driver.MaxValue {
		return 0, invalid(req.Lock, "value of %d bytes: at most %d are allowed", len(req.Value), driver.MaxValue)
	}
	res, err := write(ctx, c, clients.Put, req,
		func(s *mux.Session, id driver.RequestID) { req.Session, req.Request = s.Ref(), requestID(id) })
	return res.GetRevision(), err
}

// Delete removes a lock's value, and with it the lock, and returns the
// revision of the change. A lock that is held or waited for is not deleted.
func (c *Client) Delete(ctx context.Context, name string, o DeleteOptions) (revision uint64, err error) {
	req := &holdfastv1.DeleteRequest{Lock: name, IfRevision: o.IfRevision, Token: tokenText(o.Token)}
	res, err := write(ctx, c, clients.Delete, req,
		func(s *mux.Session, id driver.RequestID) { req.Session, req.Request = s.Ref(), requestID(id) })
	return res.GetRevision(), err
}

// ConflictRevision returns the revision found by a failed compare-and-set. It returns
// 0 if there was no value or err is not a conflict.
func ConflictRevision(err error) uint64 {
	if driver.KindOf(err) != driver.Conflict {
		return 0
	}
	if r := wire.RemoteOf(err); r != nil {
		return r.Revision()
	}
	return 0
}

// Bound returns a channel that is closed when the session that owns bound values ends
// and the values are removed, for example after a partition longer than the TTL. A
// later Put opens a new session, with a new channel. Bound returns nil before the
// first Put.
func (c *Client) Bound() <-chan struct{} {
	c.presence.mu.Lock()
	defer c.presence.mu.Unlock()
	if c.presence.mu.cur == nil {
		return nil
	}
	return c.presence.mu.cur.s.Lost()
}

// write makes one named request of the client's own session. If that session
// turns out to be gone, and the request has certainly not been done, it is
// made again in a new one.
func write[Req, Res any](ctx context.Context, c *Client, call rpc[Req, Res], req *Req, name func(*mux.Session, driver.RequestID)) (*Res, error) {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	for {
		o, e := c.presence.session(ctx)
		if e != nil {
			return nil, withSentinel(e)
		}
		id := o.next()
		name(o.s, id)
		res, maybe, e := unary(ctx, c.mux, always, call, req)
		o.done(id)
		switch {
		case e == nil:
			return res, nil
		case e.Kind != driver.SessionLost:
			return nil, e
		case maybe:
			e.Outcome = driver.Unknown
			return nil, e
		}
		o.s.MarkLost(e)
	}
}

func tokenText(t fence.Token) string {
	if t.IsZero() {
		return ""
	}
	return t.String()
}

func requestID(id driver.RequestID) *holdfastv1.RequestID {
	return &holdfastv1.RequestID{Lane: id.Lane, N: id.N}
}
