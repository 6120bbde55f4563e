package pgoperator

import (
	"context"
	_ "embed"
	"time"

	"holdfast/engine/cluster"
	"holdfast/internal/engine/pgruns"
	"holdfast/internal/server/contention"
	"holdfast/internal/state/core"
)

// Activity describes the holders and waiters at one moment. The engine detects no deadlocks.
type Activity struct {
	// Report has no list of overdue holders.
	Report contention.Report
	// Queues are those of the report.
	Queues []cluster.Queue
	// Overdue has the locks of the oldest overdue holders.
	Overdue   []*cluster.Lock
	HeldLocks int
}

var (
	//go:embed query/activity.sql
	activitySQL string
	//go:embed query/suspects.sql
	suspectsSQL string
)

// Activity reads the queues and the overdue holders of an engine that exists.
func (c Client) Activity(ctx context.Context) (*Activity, error) {
	var found struct {
		HeldLocks, OverdueCount int
		Overdue                 []string
		Queues                  []struct {
			Lock   string
			Length int
			Head   pgruns.Waiter
		}
	}
	if err := c.Store.Query(ctx, &found, activitySQL, contention.MaxOverdue); err != nil {
		return nil, err
	}
	a := &Activity{HeldLocks: found.HeldLocks, Report: contention.Report{OverdueCount: found.OverdueCount}}
	heads := map[string]pgruns.Waiter{}
	for _, q := range found.Queues {
		heads[q.Lock] = q.Head
		head := core.WaitView{Lock: q.Lock, Kind: core.Kind(q.Head.Kind), Since: core.Clock(-q.Head.Waited)}
		a.Report.AddQueue(head, q.Length, q.Head.Waited)
	}
	for _, q := range a.Report.Queues {
		name := q.Oldest.Lock
		a.Queues = append(a.Queues, cluster.Queue{Lock: name, Waiters: q.Length, Oldest: describeWaiter(heads[name], 1)})
	}
	c.MostCounted = 1
	var err error
	a.Overdue, err = c.read(ctx, found.Overdue, 0)
	return a, err
}

// Queues returns the queues. It finds no deadlocks.
func (c Client) Queues(ctx context.Context) (*cluster.QueueReport, error) {
	if exists, err := c.Store.Exists(ctx); err != nil || !exists {
		return &cluster.QueueReport{}, err
	}
	a, err := c.Activity(ctx)
	if err != nil {
		return nil, err
	}
	r := a.Report
	return &cluster.QueueReport{
		Waiters: r.Waiters, QueueCount: r.QueueCount, LongestQueue: r.LongestQueue, Queues: a.Queues,
	}, nil
}

// Suspects returns the locks with a prefix that have an overdue holder, or a holder or a waiter of at
// least a given age. Each has its whole queue. An age of 0 selects nothing.
func (c Client) Suspects(ctx context.Context, prefix string, held, waited time.Duration) ([]*cluster.Lock, error) {
	var found []struct {
		Name  string
		Lock  pgruns.Lock
		Queue []pgruns.Waiter
	}
	if err := c.Store.Read(ctx, &found, suspectsSQL, prefix, held.Milliseconds(), waited.Milliseconds()); err != nil {
		return nil, err
	}
	var locks []*cluster.Lock
	for _, each := range found {
		if len(each.Lock.Holders)+each.Lock.Waiters == 0 {
			continue // it was released during the statement
		}
		l, err := describeLock(each.Name, each.Lock)
		if err != nil {
			return nil, err
		}
		for i, w := range each.Queue {
			l.Queue = append(l.Queue, describeWaiter(w, i+1))
		}
		locks = append(locks, l)
	}
	return locks, nil
}
