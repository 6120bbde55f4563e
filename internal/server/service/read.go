package service

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"holdfast/internal/driver"
	"holdfast/internal/state/core"
	"holdfast/internal/state/nodeloop"
	"holdfast/internal/state/policy"
)

const (
	// MaxPageBytes ends a page of a list early.
	MaxPageBytes = 3 << 20
	// MaxNames is the number of a session's grants, and of its waits, to list.
	MaxNames = 100
	// itemBytes covers the fixed-size fields of an item in estimates of sizes.
	itemBytes = 128
	// identityBytes is the longest name of an identity.
	identityBytes = 64
)

// ReadInfo describes the state from which a result was read.
type ReadInfo struct {
	Moment
	nodeloop.ReadInfo
	Revision core.Revision
	// Heard returns the time since this leader last heard from a session.
	Heard func(core.SessionID) (ago time.Duration, ok bool)
	// TTLLeft returns the rest of a session's lease, between 0 and its TTL.
	TTLLeft func(core.SessionID) time.Duration
	// Attached reports whether a session has a stream to this member.
	Attached func(core.SessionID) bool

	state *core.State
}

// snapshot returns an immutable state. Unless stale is set, a quorum confirmed it.
func (s *Service) snapshot(ctx context.Context, stale bool) (*core.State, ReadInfo, error) {
	r, err := s.node.Read(ctx, stale)
	if err != nil {
		return nil, ReadInfo{}, noEffect(err)
	}
	now := Moment{r.Clock, r.State.Calendar(), r.State.Domain(), r.State.Incarnation(), r.State.Epoch()}
	return r.State, ReadInfo{now, r.Info, r.State.Revision(), r.Heard, r.TTLLeft, s.attachments.has, r.State}, nil
}

// query returns invalid if it is set. Otherwise it admits a read and runs fn on a
// snapshot, off the node loop. fn returns the size of its result.
func (c *Call) query(ctx context.Context, p *pool, stale bool, invalid error, fn func(*core.State, Moment) int) (info ReadInfo, err error) {
	if invalid != nil {
		return info, invalid
	}
	var state *core.State
	err = c.usePool(p).admit(ctx, p.workers, func() (err error) {
		state, info, err = c.s.snapshot(ctx, stale)
		return err
	})
	if err != nil {
		return info, err
	}
	return info, c.read.reserve(ctx, fn(state, info.Moment))
}

// queryAs is query for a read that needs a right. It checks again afterwards, because
// the state may be newer than the policy of the first check.
func (c *Call) queryAs(ctx context.Context, n need, p *pool, stale bool, invalid error, fn func(*core.State, Moment) int) (ReadInfo, error) {
	info, err := c.query(ctx, p, stale, cmp.Or(invalid, c.authorize(ctx, n)), fn)
	return info, cmp.Or(err, c.check(n))
}

// GetLock returns a lock with the head of its queue. For a lock that is not in use
// the error has kind NotFound, and the revision to watch from.
func (c *Call) GetLock(ctx context.Context, name string, queue uint32, stale bool) (l core.LockView, info ReadInfo, err error) {
	found := false
	info, err = c.queryAs(ctx, onLock(policy.Read, name), c.s.pools.lookups, stale, cmp.Or(checkLock(name), checkLimit("queue_limit", &queue)), func(s *core.State, _ Moment) int {
		l, found = s.Lock(name, int(queue))
		return lockBytes(&l)
	})
	if err == nil && !found {
		e := Refuse(driver.NotFound, "lock %q is free: it has no holder, waiter or value", name)
		e.Lock, e.Err, err = name, &RevisionError{info.Revision}, e
	}
	return l, info, err
}

// Page is part of a list.
type Page[T any] struct {
	Items []T
	More  bool
	Info  ReadInfo
}

// fill takes as many items as limit and MaxPageBytes allow, and returns their size.
func (p *Page[T]) fill(items []T, limit uint32, size func(*T) int) (bytes int) {
	for i := range items {
		n := size(&items[i])
		if p.More = i == int(limit) || i > 0 && bytes+n > MaxPageBytes; p.More {
			break
		}
		p.Items, bytes = items[:i+1], bytes+n
	}
	return bytes
}

// ListLocks returns the locks with a prefix that sort after a name.
func (c *Call) ListLocks(ctx context.Context, prefix, after string, limit uint32, stale bool) (p Page[core.LockView], err error) {
	p.Info, err = c.queryAs(ctx, Filter{Prefix: prefix}.need, c.s.pools.lists, stale, cmp.Or(checkPrefix(prefix), checkLimit("page_size", &limit)), func(s *core.State, _ Moment) int {
		return p.fill(s.LocksIn(c.identity().Locks[policy.Read], prefix, after, int(limit)+1), limit, lockBytes)
	})
	return p, err
}

// ListSessions returns the matching sessions with IDs above after.
func (c *Call) ListSessions(ctx context.Context, f SessionFilter, after core.SessionID, limit uint32, stale bool) (p Page[core.SessionView], err error) {
	p.Info, err = c.query(ctx, c.s.pools.lists, stale, checkLimit("page_size", &limit), func(s *core.State, _ Moment) int {
		return p.fill(f.sessions(c.identity(), s, after, int(limit)+1), limit, sessionBytes)
	})
	return p, err
}

// ListAudit returns the newest audit records, oldest first. Unless before is 0, it
// leaves out those from that revision on.
func (c *Call) ListAudit(ctx context.Context, before core.Revision, limit uint32, stale bool) (Page[core.AuditRecord], error) {
	return listRecords(ctx, c, onAllLocks(policy.Operate), limit, stale, func(s *core.State, limit int) []core.AuditRecord {
		all := slices.DeleteFunc(s.Audits(core.AuditsKept), func(r core.AuditRecord) bool { return before != 0 && r.Revision >= before })
		return all[max(len(all)-limit, 0):]
	})
}

// ListRefusals returns the tokens that gates refused last, oldest first.
func (c *Call) ListRefusals(ctx context.Context, limit uint32, stale bool) (Page[core.RefusedRecord], error) {
	return listRecords(ctx, c, anyIdentity, limit, stale, func(s *core.State, limit int) []core.RefusedRecord {
		who := c.identity()
		all := slices.DeleteFunc(s.Refused(core.RefusedKept), func(r core.RefusedRecord) bool { return !visibleRefusal(who, &r.RefusedToken) })
		return all[max(len(all)-limit, 0):]
	})
}

func listRecords[T any](ctx context.Context, c *Call, n need, limit uint32, stale bool, newest func(*core.State, int) []T) (p Page[T], err error) {
	p.Info, err = c.queryAs(ctx, n, c.s.pools.lists, stale, checkLimit("limit", &limit), func(s *core.State, _ Moment) int {
		p.Items = newest(s, int(limit))
		return len(p.Items) * recordBytes
	})
	return p, err
}

// Status returns this member's status without asking any other, and on request
// the hash of its state.
func (c *Call) Status(ctx context.Context, withHash bool) (st nodeloop.Status, hash string, err error) {
	if st = c.s.node.Status(); c.identity() == policy.Nobody {
		st.Sessions, st.Locks, st.LastNumber = 0, 0, 0
	}
	if denial := c.s.DeniesNetwork(); st.Ready && denial != "" {
		st.Ready = false
		st.Reason = denial
	}
	if withHash {
		_, err = c.queryAs(ctx, onAllLocks(policy.Read), c.s.pools.hashes, true, nil, func(s *core.State, _ Moment) int {
			st.Applied, st.Revision, hash = s.Index(), s.Revision(), fmt.Sprintf("%x", s.Hash())
			return 0
		})
	}
	return st, hash, err
}

// recordBytes is the estimated size of an audit record or a refused token.
const recordBytes = 8 * core.MaxLabel

// tokenBytes bounds the text of a token, in which the lock's name is escaped.
func tokenBytes(lock string) int { return itemBytes + 3*len(lock) }

func lockBytes(l *core.LockView) int {
	n := itemBytes + len(l.Name) + len(l.Value) + len(l.ClosedBy.Label) + len(l.ClosedBy.Host) + runBytes(l.LastSuccess)
	for _, r := range l.Runs {
		n += runBytes(r)
	}
	for _, h := range l.Holders {
		n += itemBytes + identityBytes + tokenBytes(l.Name) + len(h.Label) + len(h.Host) + len(h.By)
	}
	for _, w := range l.Queue {
		n += itemBytes + identityBytes + len(w.Label) + len(w.Host) + len(w.OnceFor)
	}
	return n
}

func sessionBytes(s *core.SessionView) int {
	n := itemBytes + identityBytes + len(s.Label) + len(s.Host)
	for _, g := range s.Grants[:min(len(s.Grants), MaxNames)] {
		n += 4 + len(g.Lock)
	}
	for _, w := range s.Waits[:min(len(s.Waits), MaxNames)] {
		n += 4 + len(w.Lock)
	}
	return n
}

func eventBytes(e *core.Event) int {
	n := itemBytes + tokenBytes(e.Lock) + len(e.Lock) + len(e.Label) + len(e.Host) + len(e.By) + len(e.Value) + len(e.OnceFor)
	if e.Audit != nil || e.Refused != nil {
		n += recordBytes
	}
	return n
}
