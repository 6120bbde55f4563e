package pglock

import (
	"context"
	"sync"
	"time"

	"holdfast/internal/base/sleep"
	"holdfast/internal/driver"
	"holdfast/internal/engine/pgruns"
)

// outcomePause is the time between two reads of a running key, for all of its callers.
const outcomePause = time.Second

const isRunningSQL = `SELECT to_json(@.holdfast_runs_elsewhere('', 0, 0, $1::text, $2::text))`

type lockKey struct{ lock, key string }

// A watch has the callers that await the outcome of one key. One of them reads for all.
type watch struct {
	callers  int           // guarded by the mutex of watches
	turn     chan struct{} // is full while a caller is the reader
	nextRead time.Time     // belongs to the reader
	ended    chan struct{} // closed when the key has stopped running
}

// watches holds an engine's running keys that at least one caller awaits.
type watches struct {
	sync.Mutex
	of map[lockKey]*watch
}

// join returns the watch of a key that was just seen running. The caller calls leave.
func (ws *watches) join(k lockKey) *watch {
	ws.Lock()
	defer ws.Unlock()
	if ws.of == nil {
		ws.of = make(map[lockKey]*watch)
	}
	w := ws.of[k]
	if w == nil || w.hasEnded() {
		w = &watch{turn: make(chan struct{}, 1), nextRead: time.Now().Add(outcomePause), ended: make(chan struct{})}
		ws.of[k] = w
	}
	w.callers++
	return w
}

func (ws *watches) leave(k lockKey, w *watch) {
	ws.Lock()
	defer ws.Unlock()
	w.callers--
	if w.callers == 0 && ws.of[k] == w {
		delete(ws.of, k)
	}
}

func (w *watch) hasEnded() bool {
	select {
	case <-w.ended:
		return true
	default:
		return false
	}
}

// awaitOutcome returns when a key has stopped running. It waits outside the lock's queue, where a
// caller that has died would get the lock, and block the next key for a TTL.
func (s *session) awaitOutcome(ctx context.Context, req driver.AcquireRequest, key string) error {
	s.mu.Lock()
	_, wasSent := s.mu.requests[grantID(req.ID)]
	s.mu.Unlock()
	if wasSent { // the run may be this request's own
		return nil
	}
	k := lockKey{req.Lock, key}
	w := s.e.watches.join(k)
	defer s.e.watches.leave(k, w)
	if req.Queued != nil {
		req.Queued()
	}
	select {
	case w.turn <- struct{}{}:
		defer func() { <-w.turn }()
	case <-w.ended:
		return nil
	case <-ctx.Done():
		return &driver.Error{Kind: driver.Unavailable, Err: ctx.Err()}
	}
	for !w.hasEnded() {
		sleep.For(ctx, time.Until(w.nextRead))
		if ctx.Err() != nil {
			return &driver.Error{Kind: driver.Unavailable, Err: ctx.Err()}
		}
		w.nextRead = time.Now().Add(outcomePause)
		isRunning, err := s.isRunning(ctx, k)
		if err != nil {
			return err
		}
		if !isRunning {
			close(w.ended)
		}
	}
	return nil
}

func (s *session) isRunning(ctx context.Context, k lockKey) (isRunning bool, err error) {
	call, cancel := s.bounded(ctx)
	defer cancel()
	err = s.e.read(call, func(store pgruns.Store) error {
		return store.Query(call, &isRunning, isRunningSQL, k.lock, k.key)
	})
	return isRunning, s.e.explainRead(err)
}
