package cluster

import (
	"bytes"
	"context"
	"time"

	"holdfast"
	"holdfast/fence"
	"holdfast/internal/base/sleep"
	"holdfast/internal/client/locker"
	"holdfast/internal/driver"
	"holdfast/internal/wire/holdfastv1"
)

// A Board reports a lock's holder and published value. It implements elect.Board.
type Board struct{ c *Client }

// Board returns the client's board.
func (c *Client) Board() *Board { return &Board{c} }

// Value is an acquire option that publishes a value with the grant, as
// [AcquireOptions].Value does, for an acquire through a portable locker. It
// refuses a value that is too long.
func (b *Board) Value(value []byte) (holdfast.AcquireOption, error) {
	t, err := AcquireOptions{Value: value}.terms()
	if err != nil {
		return nil, &holdfast.Error{Op: "publish", Kind: holdfast.ErrInvalid, Err: err}
	}
	return locker.WithTerms(t), nil
}

// Put publishes a value until the token's grant ends. If the token is not current, nothing
// changes and the error matches [holdfast.ErrNotHeld]. A put that has failed may still take
// effect, but never after a later one.
func (b *Board) Put(ctx context.Context, lock string, token fence.Token, value []byte) error {
	if token.IsZero() {
		return invalid(lock, "put without a token: pass the holder's token")
	}
	// Each attempt names the revision that it replaces, so a late copy of it finds another one.
	// A conflict tells the revision, which a read could not without the right to read.
	var revision uint64
	for {
		req := &holdfastv1.PutRequest{Lock: lock, Value: value, Token: token.String(), Publish: true}
		req.IfRevision = new(revision)
		_, err := b.c.put(ctx, req)
		if driver.KindOf(err) != driver.Conflict || ConflictRevision(err) == revision {
			return err
		}
		revision = ConflictRevision(err)
	}
}

// observePause spaces the tries of an observer that gets no answer.
const observePause = 200 * time.Millisecond

// Observe calls see with the lock's holder and value, immediately and after each
// change. A zero Token means that the lock has no holder. If there are several
// holders, it reports the most recent. Observe returns nil when see returns false.
// Otherwise it returns the error of ctx, or one that matches [holdfast.ErrInvalid],
// [holdfast.ErrDenied] or [holdfast.ErrUnsupported].
func (b *Board) Observe(ctx context.Context, lock string, see func(token fence.Token, label, host string, value []byte) bool) error {
	o := &observation{c: b.c, lock: lock, see: see}
	for {
		err := o.follow(ctx)
		switch driver.KindOf(err) {
		case driver.Invalid, driver.Denied, driver.Unsupported:
			return err
		}
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		}
		sleep.For(ctx, observePause)
	}
}

// An observedEngine is a driver whose locker can observe a lock, and declare a job.
type observedEngine struct {
	fencedDriver
	*Board
	declarations
	*connection
}

// fencedDriver renames the embedded field, which would hide the method Fenced.
type fencedDriver = driver.Fenced

// observation is one call of Observe.
type observation struct {
	c    *Client
	lock string
	see  func(fence.Token, string, string, []byte) bool
	told bool // now was shown
	now  holding
}

// holding is what an observer sees of a lock.
type holding struct {
	grant       uint64
	token       fence.Token
	label, host string
	value       []byte
}

func (h *holding) same(as *holding) bool {
	return h.grant == as.grant && (h.value == nil) == (as.value == nil) && bytes.Equal(h.value, as.value)
}

// show shows what is new, and reports whether to go on.
func (o *observation) show(next holding) bool {
	if o.told && next.same(&o.now) {
		return true
	}
	o.told, o.now = true, next
	return o.see(next.token, next.label, next.host, next.value)
}

// follow loads the state and follows the lock's events from there, until see
// has enough (nil), or the watch ends.
func (o *observation) follow(ctx context.Context) error {
	next, revision, err := o.load(ctx)
	if err != nil {
		return err
	}
	if !o.show(next) {
		return nil
	}
	w := WatchOptions{Lock: o.lock}
	if revision != 0 {
		w.After = &revision
	}
	for batch, err := range o.c.Watch(ctx, w) {
		switch {
		case err != nil:
			return err
		case len(batch.Events) == 0 && revision == 0:
			// The watch stands; what came before it is seen by looking again.
			if next, revision, err = o.load(ctx); err != nil {
				return err
			}
		}
		for i := range batch.Events {
			if batch.Events[i].Revision > revision {
				next.apply(&batch.Events[i])
			}
		}
		if !o.show(next) {
			return nil
		}
	}
	return ctx.Err()
}

// load reads the lock. The revision is that of the state, or 0 if there is no
// such lock, since the service does not tell it then.
func (o *observation) load(ctx context.Context) (h holding, revision uint64, err error) {
	l, err := o.c.Get(ctx, o.lock, GetOptions{QueueLimit: 1})
	switch {
	case driver.KindOf(err) == driver.NotFound:
		return h, 0, nil
	case err != nil:
		return h, 0, err
	}
	if l.HasValue {
		h.value = append([]byte{}, l.Value...)
	}
	for _, x := range l.Holders {
		if x.Grant > h.grant {
			h.grant, h.token, h.label, h.host = x.Grant, x.Token, x.Label, x.Host
		}
	}
	return h, l.Read.Revision, nil
}

// apply takes one event of the lock in.
func (h *holding) apply(e *Event) {
	switch e.Kind {
	case "granted":
		h.grant, h.token, h.label, h.host = e.Grant, e.Token, e.Label, e.Host
		if e.HasValue {
			h.value = append([]byte{}, e.Value...)
		}
	case "released":
		if e.Grant == h.grant {
			h.grant, h.token, h.label, h.host = 0, fence.Token{}, "", ""
		}
	case "put":
		h.value = append([]byte{}, e.Value...)
	case "deleted":
		h.value = nil
	}
}
