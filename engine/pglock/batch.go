package pglock

import (
	"context"
	"errors"
	"slices"
	"time"

	"holdfast/internal/base/pgsetup"
	"holdfast/internal/driver"
	"holdfast/internal/engine/pgruns"
)

const (
	// minTurn is the least time for which a transaction without an answer keeps later calls for its locks back.
	minTurn = slowStatement
	// maxTurn limits a batch whose callers have no deadline.
	maxTurn = 10 * time.Second
)

// callInTurn makes a call for a lock, in the transaction that a batcher chooses.
func (e *engine) callInTurn(ctx context.Context, c call) (result, error) {
	b := &e.takes
	if isAboutGrant(c.function) {
		b = &e.gives
	}
	for isAlone := false; ; isAlone = true {
		own := &pendingCall{call: c, ctx: ctx, isAlone: isAlone}
		t := b.await(own)
		if t == nil {
			return nil, e.gotNoTurn(ctx.Err())
		}
		end := func() { b.advance(t, ended) }
		if len(t.calls) == 1 {
			began := time.Now()
			r, err := e.callAlone(ctx, c, end)
			if err != nil { // its connection may be silent, and the next attempt should not wait for that to close
				time.AfterFunc(max(c.limit, minTurn)-time.Since(began), end)
			}
			return r, err
		}
		t.start.Do(func() { go e.runBatch(t, end) }) // it must outlast any of its callers
		select {
		case <-t.finished:
		case <-ctx.Done():
			return nil, e.blamePool(&driver.Error{Kind: driver.Unavailable, Err: ctx.Err()}, false)
		}
		if pgsetup.SQLState(t.err) == "" {
			return own.result, e.explainBatch(t.err)
		}
		// The server has refused the batch, perhaps for the sake of one call or one busy mutex.
		// Such an error may also come from a pooler that has lost the answer.
		c.repeated = c.repeated || pgruns.IsUnavailable(t.err)
	}
}

// explainBatch returns one caller's error. The batch may have committed.
func (e *engine) explainBatch(err error) error {
	if shared, ok := errors.AsType[*driver.Error](err); ok {
		return new(*shared) // each caller adds its own lock
	}
	return e.explainCall(err, true)
}

// runBatch sends the calls of a transaction, and ends it.
func (e *engine) runBatch(t *transaction, end func()) {
	defer close(t.finished)
	defer end()
	function := t.calls[0].function
	leave, err := e.share.enter(e.open, function)
	if err != nil {
		t.err = e.gotNoTurn(err)
		return
	}
	calls := slices.DeleteFunc(slices.Clone(t.calls), func(c *pendingCall) bool { return c.ctx.Err() != nil })
	if len(calls) == 0 {
		leave()
		return
	}
	entries := make([][]byte, len(calls))
	for i, c := range calls {
		entries[i] = c.entry
	}
	batch := call{function: function, limit: limitOf(calls)}
	r, err := e.queryWithin(context.Background(), batch, leave, batchSQL, []any{listOf(entries...), patience.String()})
	if err != nil {
		t.err = err
		return
	}
	results, err := splitResult(r, len(calls))
	t.err = err
	for i, own := range results {
		calls[i].result = own
	}
}

// limitOf returns the time for a batch, which is that of its most patient call.
func limitOf(calls []*pendingCall) time.Duration {
	longest := minTurn
	for _, c := range calls {
		limit := c.limit
		if limit == 0 {
			limit = maxTurn
			if deadline, ok := c.ctx.Deadline(); ok {
				limit = time.Until(deadline)
			}
		}
		longest = max(longest, limit)
	}
	return longest
}
