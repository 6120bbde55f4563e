package backend

import (
	"context"
	"time"

	"holdfast/cmd/internal/cli/remote"
	"holdfast/engine/cluster"
)

// A LockChecker finds the locks that may be stuck.
type LockChecker interface {
	// Suspects returns, by name and with their queues, at least those locks with a prefix that have an
	// overdue holder, or a holder or a waiter of at least a given age. An age of 0 selects nothing.
	Suspects(ctx context.Context, prefix string, held, waited time.Duration) ([]*cluster.Lock, error)
}

// mostInMessage is the number of locks, and of waiters, that a server sends at most.
const mostInMessage = 1000

type serverChecker struct{ client *cluster.Client }

// Suspects implements [LockChecker] with all the locks in use. The server's report of queues would not
// do, because elections can fill it.
func (s serverChecker) Suspects(ctx context.Context, prefix string, _, _ time.Duration) ([]*cluster.Lock, error) {
	// A list has only the first hundred holders of a lock, and no queue.
	const holdersInList = 100
	var locks []*cluster.Lock
	for l, err := range s.client.List(ctx, prefix, cluster.ListOptions{PageSize: mostInMessage}) {
		if err == nil && (l.Waiters > 0 || len(l.Holders) >= holdersInList) {
			l, err = s.client.Get(ctx, l.Name, cluster.GetOptions{QueueLimit: mostInMessage})
		}
		switch {
		case remote.IsNotFound(err):
		case err != nil:
			return nil, err
		case len(l.Holders)+l.Waiters > 0:
			locks = append(locks, l)
		}
	}
	return locks, nil
}
