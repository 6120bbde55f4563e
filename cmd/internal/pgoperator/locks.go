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
type Client struct{ Store pgruns.Store }

func refuse(kind driver.Kind, format string, args ...any) error {
	return &driver.Error{Kind: kind, Outcome: driver.No, Msg: fmt.Sprintf(format, args...)}
}

// defaultQueueLimit is that of [cluster.GetOptions].
const defaultQueueLimit = 100

// Get reads a lock that has a holder, a waiter or a run. Of a waiter, the engine knows only the
// label, the host, the mode and the place.
func (c Client) Get(ctx context.Context, name string, o cluster.GetOptions) (*cluster.Lock, error) {
	a, err := c.Store.Access(ctx)
	if err != nil {
		return nil, err
	}
	found, err := c.Store.Locks(ctx, a, []string{name}, core.MaxRuns)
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
		l.Queue = append(l.Queue, cluster.Waiter{Label: w.Label, Host: w.Host, Shared: w.Shared, Place: i + 1})
	}
	l.Waiters = max(l.Waiters, len(l.Queue)) // more may have arrived between the two reads
	return l, nil
}

func describeLock(name string, found pgruns.Lock) (*cluster.Lock, error) {
	if len(found.Holders)+found.Waiters+found.RunCount == 0 {
		return nil, refuse(driver.NotFound, "no lock %q: it has no holder, waiter or run", name)
	}
	l := &cluster.Lock{
		Name: name, Sealed: found.Sealed, Waiters: found.Waiters,
		Runs: found.Runs, RunCount: found.RunCount, LastSuccess: found.LastSuccess,
	}
	if found.Limit > 1 {
		l.Limit = found.Limit
	}
	if len(l.Runs) > 0 {
		last := l.Runs[0]
		failed := last.Outcome == driver.RunFailed || last.Outcome == driver.RunLost
		l.LastRunDismissed = failed && last.Grant <= found.LastDismissed
	}
	for _, h := range found.Holders {
		token, err := pgruns.Token(name, h.TokenPrefix)
		if err != nil {
			return nil, err
		}
		revocation, isRevoked := found.Revocations[h.Number]
		l.Holders = append(l.Holders, cluster.Holder{
			Grant: h.Number, Token: token, Shared: token.Mode == fence.Shared, Label: h.Label, Host: h.Host,
			Since: h.Since, Held: h.Held, LastHeard: &h.LastHeard, TTLLeft: h.TTL - h.LastHeard,
			Revoked: isRevoked, RevokeWhy: revocation.Cause, RevokeBy: revocation.By,
		})
	}
	return l, nil
}

// pageSize is the number of locks that one query reads.
const pageSize = 500

// List returns the locks by name, each with its newest run. An error ends the sequence.
func (c Client) List(ctx context.Context, prefix string, _ cluster.ListOptions) iter.Seq2[*cluster.Lock, error] {
	return func(yield func(*cluster.Lock, error) bool) {
		var names []string
		a, err := c.Store.Access(ctx)
		if err == nil {
			names, err = c.Store.Names(ctx, a, prefix)
		}
		if err != nil {
			yield(nil, err)
			return
		}
		for size := pageSize; len(names) > 0; {
			page := names[:min(size, len(names))]
			found, err := c.Store.Locks(ctx, a, page, 1)
			if driver.KindOf(err) == driver.Unavailable && len(page) > 1 && ctx.Err() == nil {
				size = 1 // counting the keys of many long-lived jobs can exceed a statement's time limit
				continue
			}
			if err != nil {
				yield(nil, err)
				return
			}
			names = names[len(page):]
			for i, name := range page {
				l, err := describeLock(name, found[i])
				if driver.KindOf(err) == driver.NotFound {
					continue
				}
				if !yield(l, err) || err != nil {
					return
				}
			}
		}
	}
}

// Revoke revokes a grant. The engine cannot sign its token.
func (c Client) Revoke(ctx context.Context, name string, grant uint64, o cluster.RevokeOptions) (*cluster.Revoked, error) {
	var found *struct {
		Number              uint64
		Slot                uint32
		Domain, Incarnation string
		Unchanged           bool
	}
	err := c.change(ctx, &found, `SELECT @.holdfast_job_revoke($1::text, $2::bigint, $3::text, $4::boolean)`, name, grant, o.By, o.Now)
	if err != nil {
		return nil, err
	}
	if found == nil {
		return nil, refuse(driver.NotHeld, "grant %d does not hold lock %q", grant, name)
	}
	token, err := pgruns.Token(name, fmt.Sprintf("%d@%s.%s.%s%d.", found.Number, found.Domain, found.Incarnation, fence.Revocation, found.Slot))
	return &cluster.Revoked{Token: token, Unchanged: found.Unchanged}, err
}

// ClearRun forgets the ended run of a key, and returns it.
func (c Client) ClearRun(ctx context.Context, name, key, _ string) (*cluster.Run, error) {
	run, err := c.Store.Clear(ctx, name, key)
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

// prepare upgrades the schema if necessary. It creates nothing where there is nothing to read or
// change, because the operator may have named the wrong database.
func (c Client) prepare(ctx context.Context, write bool) (used bool, _ error) {
	a, err := c.Store.Access(ctx)
	if err != nil || !a.HasLocks || !write && !a.HasRuns {
		return false, err
	}
	return true, c.Store.RequireJobs(ctx, write)
}

// change runs a statement about an existing lock or job. result stays as it is in an unused database.
func (c Client) change(ctx context.Context, result any, statement string, args ...any) error {
	if used, err := c.prepare(ctx, true); err != nil || !used {
		return err
	}
	return c.Store.Query(ctx, result, statement, args...)
}
