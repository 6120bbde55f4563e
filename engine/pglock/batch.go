package pglock

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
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

var errNotEncoded = errors.New("an argument of the batch is not valid UTF-8")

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
			return result{}, e.gotNoTurn(ctx.Err())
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
			return result{}, e.blamePool(&driver.Error{Kind: driver.Unavailable, Err: ctx.Err()}, false)
		}
		if pgsetup.SQLState(t.err) == "" && !errors.Is(t.err, errNotEncoded) {
			return t.results[own], e.explainBatch(t.err)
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
	// All clients take mutexes in the byte order of their locks, which prevents deadlocks.
	calls := slices.DeleteFunc(slices.Clone(t.calls), func(c *pendingCall) bool { return c.ctx.Err() != nil })
	slices.SortStableFunc(calls, func(a, b *pendingCall) int { return strings.Compare(a.lock, b.lock) })
	text, args, err := e.batchStatement(calls)
	if err != nil || len(calls) == 0 {
		leave()
		t.err = err
		return
	}
	r, err := e.queryWithin(context.Background(), call{function: function, limit: limitOf(calls)}, leave, text, args)
	if err == nil {
		t.results, err = splitResult(r, calls)
	}
	t.err = err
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

// batchSQL makes the calls in $1 in order. Each is an array of its kind and its arguments. The text depends
// only on the kinds that occur, so batches add few entries to pg_stat_statements.
const batchSQL = `SELECT json_agg(CASE c->>0%s END)::text` + warningColumn +
	` FROM set_config('lock_timeout', $2::text, true), jsonb_array_elements($1::text::jsonb) AS c`

// batchStatement returns the text that makes the calls, and its arguments.
func (e *engine) batchStatement(calls []*pendingCall) (string, []any, error) {
	branches := make(map[string]string) // by kind
	rows := make([][]any, len(calls))
	for i, c := range calls {
		kind := c.function + "/" + strconv.Itoa(len(c.args))
		rows[i] = append([]any{kind}, valuesOf(c.args)...)
		if branches[kind] != "" {
			continue
		}
		text := callText(c.function, c.args, func(i int) string { return fmt.Sprintf("(c->>%d)", i+1) })
		branches[kind] = fmt.Sprintf(" WHEN '%s' THEN %s", kind, text)
	}
	encoded, err := json.Marshal(rows)
	if err != nil {
		return "", nil, errNotEncoded
	}
	text := fmt.Sprintf(batchSQL, strings.Join(slices.Sorted(maps.Values(branches)), ""))
	return pgruns.InSchema(text, e.schema), []any{string(encoded), patience.String()}, nil
}

// splitResult returns the result of each call of a batch.
func splitResult(r result, calls []*pendingCall) (map[*pendingCall]result, error) {
	var answers []jsontext.Value
	if r.text != nil {
		if err := json.Unmarshal([]byte(*r.text), &answers, jsontext.AllowInvalidUTF8(true)); err != nil {
			return nil, err
		}
	}
	if len(answers) != len(calls) {
		return nil, fmt.Errorf("a batch of %d calls returned %d answers", len(calls), len(answers))
	}
	results := make(map[*pendingCall]result, len(calls))
	for i, c := range calls {
		var own result
		if answers[i].Kind() != jsontext.KindNull {
			own.text = new(string(answers[i]))
		}
		results[c] = own
	}
	return results, nil
}
