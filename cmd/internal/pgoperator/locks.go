// Package pgoperator makes an operator's calls on the PostgreSQL engine. Its methods have the
// signatures and kinds of errors of [cluster.Client], so that a command can use either.
package pgoperator

import (
	"cmp"
	"context"
	"fmt"
	"iter"

	"holdfast/engine/cluster"
	"holdfast/fence"
	"holdfast/internal/driver"
	"holdfast/internal/engine/pgruns"
	"holdfast/internal/state/core"
)

// A Client needs no session.
type Client struct {
	Store pgruns.Store
	// MostCounted, unless it is 0, limits the attempts that are read for a lock's RunCount.
	MostCounted int
	// NeverInstalls keeps a change from repairing or upgrading the engine first.
	NeverInstalls bool
}

func refuse(kind driver.Kind, format string, args ...any) error {
	return &driver.Error{Kind: kind, Outcome: driver.No, Msg: fmt.Sprintf(format, args...)}
}

// defaultQueueLimit is that of [cluster.GetOptions].
const defaultQueueLimit = 100

// Get reads a lock that has a holder, a waiter, a run or a last hold.
func (c Client) Get(ctx context.Context, name string, o cluster.GetOptions) (*cluster.Lock, error) {
	found := []pgruns.Lock{{}}
	exists, err := c.Store.Exists(ctx)
	if exists {
		found, err = c.Store.Locks(ctx, []string{name}, core.MaxRuns, c.MostCounted)
	}
	if err != nil {
		return nil, err
	}
	l, err := describeLock(name, found[0])
	if err != nil || l.Waiters == 0 {
		return l, err
	}
	queue, err := c.Store.Queue(ctx, name, cmp.Or(o.QueueLimit, defaultQueueLimit))
	if err != nil {
		return nil, err
	}
	for i, w := range queue {
		l.Queue = append(l.Queue, describeWaiter(w, i+1))
	}
	l.Waiters = max(l.Waiters, len(l.Queue)) // more may have arrived between the two reads
	return l, nil
}

func describeWaiter(w pgruns.Waiter, place int) cluster.Waiter {
	return cluster.Waiter{
		Label: w.Label, Host: w.Host, Shared: w.Shared, Place: place, Waited: w.Waited, OnceFor: w.Key, Kind: w.Kind,
	}
}

func describeLock(name string, found pgruns.Lock) (*cluster.Lock, error) {
	if len(found.Holders)+found.Waiters+found.RunCount == 0 && found.LastHold == nil {
		return nil, refuse(driver.NotFound, "no lock %q: it has no holder, waiter or run", name)
	}
	l := &cluster.Lock{
		Name: name, Sealed: found.Sealed, Waiters: found.Waiters,
		Runs: found.Runs, RunCount: found.RunCount, LastSuccess: found.LastSuccess,
		LastRunDismissed: found.LastRunDismissed, LastHold: (*cluster.LastHold)(found.LastHold),
	}
	if found.Limit > 1 {
		l.Limit = found.Limit
	}
	for _, h := range found.Holders {
		token, err := pgruns.Token(name, h.TokenPrefix)
		if err != nil {
			return nil, err
		}
		l.Holders = append(l.Holders, cluster.Holder{
			Grant: h.Number, Token: token, Shared: token.Mode == fence.Shared, Label: h.Label, Host: h.Host,
			Since: h.Since, Held: h.Held, LastHeard: &h.LastHeard, TTLLeft: h.TTL - h.LastHeard,
			Revoked: h.RevokeCause != "", RevokeWhy: h.RevokeCause, RevokeBy: h.RevokedBy,
			Kind: h.Kind, Overdue: h.Overdue,
		})
	}
	return l, nil
}

// pageSize is the number of locks that one query reads.
const pageSize = 500

// List returns the locks by name, each with its newest run. An error ends the sequence.
func (c Client) List(ctx context.Context, prefix string, _ cluster.ListOptions) iter.Seq2[*cluster.Lock, error] {
	return func(yield func(*cluster.Lock, error) bool) {
		more, err := c.Store.Exists(ctx)
		for after := ""; more && err == nil; {
			var page []*cluster.Lock
			page, after, err = c.Page(ctx, prefix, after, pageSize)
			more = after != ""
			for _, l := range page {
				if !yield(l, nil) {
					return
				}
			}
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

// Page returns at most size locks of [Client.List], from an engine that exists. The next page begins
// after the name next, unless that is empty.
func (c Client) Page(ctx context.Context, prefix, after string, size int) (_ []*cluster.Lock, next string, _ error) {
	names, err := c.Store.Names(ctx, prefix, after, size+1)
	if err != nil {
		return nil, "", err
	}
	if len(names) > size {
		names = names[:size]
		next = names[size-1]
	}
	locks, err := c.read(ctx, names, 1)
	return locks, next, err
}

// read returns those of the named locks that exist, each with at most a number of runs.
func (c Client) read(ctx context.Context, names []string, runs int) (locks []*cluster.Lock, _ error) {
	for size := pageSize; len(names) > 0; {
		page := names[:min(size, len(names))]
		found, err := c.Store.Locks(ctx, page, runs, c.MostCounted)
		if driver.KindOf(err) == driver.Unavailable && len(page) > 1 && ctx.Err() == nil {
			size = 1 // counting the keys of many long-lived jobs can exceed a statement's time limit
			continue
		}
		if err != nil {
			return nil, err
		}
		names = names[len(page):]
		for i, name := range page {
			l, err := describeLock(name, found[i])
			if err == nil {
				locks = append(locks, l)
			} else if driver.KindOf(err) != driver.NotFound {
				return nil, err
			}
		}
	}
	return locks, nil
}

// A revocation is the answer of holdfast_revoke.
type revocation struct {
	TokenPrefix string `json:"token_prefix"`
	Unchanged   bool
}

// Revoke revokes a grant. The engine cannot sign its token.
func (c Client) Revoke(ctx context.Context, name string, grant uint64, o cluster.RevokeOptions) (*cluster.Revoked, error) {
	isOld, err := c.Store.IsOld(ctx)
	if err != nil {
		return nil, err
	}
	var found *revocation
	if isOld && o.Now {
		found, err = c.revokeOnOldEngine(ctx, name, grant, o.By)
	} else {
		const statement = `SELECT @.holdfast_revoke($1::text, $2::bigint, $3::text, $4::boolean)`
		err = c.change(ctx, &found, statement, name, grant, o.By, o.Now)
	}
	if err != nil {
		return nil, err
	}
	if found == nil {
		return nil, refuse(driver.NotHeld, "grant %d does not hold lock %q", grant, name)
	}
	token, err := pgruns.Token(name, found.TokenPrefix)
	return &cluster.Revoked{Token: token, Unchanged: found.Unchanged}, err
}

// ClearRun forgets the ended run of a key, and returns it.
func (c Client) ClearRun(ctx context.Context, name, key, _ string) (*cluster.Run, error) {
	var run *cluster.Run
	err := c.change(ctx, &run, `SELECT @.holdfast_clear($1::text, $2::text)`, name, key)
	switch {
	case err != nil:
		return nil, err
	case run == nil:
		return nil, refuse(driver.NotFound, "lock %q remembers no run of key %q", name, key)
	case run.Outcome == cluster.RunRunning:
		return nil, refuse(driver.NotHeld, "key %q is running on %q: wait for its end, or revoke its grant", key, run.Host)
	}
	return run, nil
}

// change runs a statement about an existing lock or job. In an unused database it creates nothing, and
// leaves result as it is, because the operator may have named the wrong one.
func (c Client) change(ctx context.Context, result any, statement string, args ...any) error {
	if exists, err := c.Store.Exists(ctx); err != nil || !exists {
		return err
	}
	if !c.NeverInstalls {
		if err := c.Store.Require(ctx); err != nil {
			return err
		}
	}
	return c.Store.Query(ctx, result, statement, args...)
}
