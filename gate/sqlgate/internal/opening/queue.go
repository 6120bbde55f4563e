package opening

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

type queue struct {
	turn   chan struct{}
	opened atomic.Uint64 // successful calls
	users  int           // guarded by mu
}

var (
	mu     sync.Mutex
	queues = map[any]*queue{} // only pools with a call in progress
)

// Do calls open when no other call for pool is running. bound is the time limit
// of one open. A caller waits as long as the calls before it keep succeeding, so a
// long queue is no error and an unreachable database fails every caller soon.
func Do(ctx context.Context, pool any, bound time.Duration, open func() error) error {
	q := join(pool)
	defer q.leave(pool)
	for {
		before := q.opened.Load()
		select {
		case q.turn <- struct{}{}:
			return q.run(open)
		case <-ctx.Done():
			return fmt.Errorf("wait to open the gate: %w", ctx.Err())
		case <-time.After(max(2*bound, time.Second)):
			if q.opened.Load() == before {
				return fmt.Errorf("wait to open the gate: the pool has no free connections or the server does not answer: %w", context.DeadlineExceeded)
			}
		}
	}
}

func (q *queue) run(open func() error) error {
	defer func() { <-q.turn }()
	err := open()
	if err == nil {
		q.opened.Add(1)
	}
	return err
}

func join(pool any) *queue {
	mu.Lock()
	defer mu.Unlock()
	q := queues[pool]
	if q == nil {
		q = &queue{turn: make(chan struct{}, 1)}
		queues[pool] = q
	}
	q.users++
	return q
}

func (q *queue) leave(pool any) {
	mu.Lock()
	defer mu.Unlock()
	if q.users--; q.users == 0 {
		delete(queues, pool)
	}
}
