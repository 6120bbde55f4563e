package pglock

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// A question has all that decides whether a run refuses a request, and how long it is then remembered.
type question struct {
	lockKey
	try, retryFailed, awaitOutcome bool
	remember                       time.Duration
}

// askers are the new requests with one question. They take turns.
type askers struct {
	callers int           // guarded by the mutex of duplicates
	turn    chan struct{} // is full while one of them asks
	sent    atomic.Uint64 // how many have asked
	refusal answer        // the last that had the state "used"; guarded by turn, like refused
	refused uint64        // the value of sent for that request
}

// duplicates holds the questions that are being asked.
type duplicates struct {
	sync.Mutex
	of map[question]*askers
}

// join returns the askers of a question. The caller calls leave.
func (d *duplicates) join(q question) *askers {
	d.Lock()
	defer d.Unlock()
	if d.of == nil {
		d.of = make(map[question]*askers)
	}
	if d.of[q] == nil {
		d.of[q] = &askers{turn: make(chan struct{}, 1)}
	}
	d.of[q].callers++
	return d.of[q]
}

func (d *duplicates) leave(q question) {
	d.Lock()
	defer d.Unlock()
	d.of[q].callers--
	if d.of[q].callers == 0 {
		delete(d.of, q)
	}
}

// askOnce calls send for a request that the database has never seen, unless a duplicate is refused
// meanwhile because the key is used. The refusal counts only if that duplicate was sent after this
// request had begun, so the request gets an answer that it could have got itself.
func (e *engine) askOnce(ctx context.Context, q question, send func() (answer, error)) (answer, error) {
	group := e.duplicates.join(q)
	defer e.duplicates.leave(q)
	sentBefore := group.sent.Load()
	select {
	case group.turn <- struct{}{}:
		defer func() { <-group.turn }()
	case <-ctx.Done():
		return answer{}, e.gotNoTurn(ctx.Err())
	}
	if group.refused > sentBefore {
		return group.refusal, nil
	}
	number := group.sent.Add(1)
	a, err := send()
	if err == nil && a.State == "used" {
		group.refusal = a
		group.refused = number
	}
	return a, err
}
