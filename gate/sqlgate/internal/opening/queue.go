package opening

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// Allowance is the time that opening a gate gets in addition to its bound. The bound suits
// one wait, but installing and probing take dozens of round trips to a server that may be distant.
const Allowance = 30 * time.Second

type queue struct {
	turn   chan struct{}
	opened atomic.Uint64 // successful calls
	failed atomic.Uint64
	users  int // guarded by mu
}

var (
	mu     sync.Mutex
	queues = map[any]*queue{} // only pools with a call in progress
)

// Do calls open, which must limit its own time, when no other call for pool is running.
// A caller gives up if the calls before it have only failed for twice bound, so a long
// or slow queue is no error and an unreachable database fails every caller soon.
func Do(ctx context.Context, pool any, bound time.Duration, open func() error) error {
	q := join(pool)
	defer q.leave(pool)
	for {
		opened, failed := q.opened.Load(), q.failed.Load()
		select {
		case q.turn <- struct{}{}:
			return q.run(open)
		case <-ctx.Done():
			return fmt.Errorf("wait to open the gate: %w", ctx.Err())
		case <-time.After(max(2*bound, time.Second)):
			if q.opened.Load() == opened && q.failed.Load() > failed {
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
	} else {
		q.failed.Add(1)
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
