package pglock

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"holdfast/internal/driver"
)

// A call is an attempt at one of the schema's functions.
type call struct {
	function string // or the action of its entry
	args     []any
	entry    []byte // replaces args in the call of a list; see [engine.callInList]
	// lock is the only lock whose mutex the call waits for. Without it, the call shares no transaction.
	lock string
	// limit starts when it is the call's turn, unless it is 0. Otherwise each call of a long burst would
	// get its turn just before its time is up, and queue again while the database holds its grant.
	limit    time.Duration
	repeated bool // see [engine.classify]
}

// call makes a call in one round trip, and returns its answer once that is durable.
func (e *engine) call(ctx context.Context, c call) (a answer, err error) {
	var r result
	if c.lock == "" {
		r, err = e.callAlone(ctx, c, func() {})
	} else {
		r, err = e.callInTurn(ctx, c)
	}
	if err != nil {
		return a, err
	}
	if r == nil {
		return a, &driver.Error{Kind: driver.Unavailable, Msg: "the session ended during the call"}
	}
	if err := json.Unmarshal(r, &a); err != nil {
		err = fmt.Errorf("holdfast_%s returned %q: %w", c.function, r, err)
		return a, &driver.Error{Kind: driver.Internal, Err: err}
	}
	if a.State == "lost" {
		return a, &driver.Error{Kind: driver.SessionLost, Outcome: driver.No, Msg: "the session does not exist"}
	}
	return a, nil
}

// callAlone makes a call in a transaction of its own. It calls done when that needs no connection any more.
func (e *engine) callAlone(ctx context.Context, c call, done func()) (result, error) {
	text, values := c.statement()
	leave, err := e.share.enter(ctx, c.function)
	if err != nil {
		done()
		return nil, e.gotNoTurn(err)
	}
	r, err := e.queryWithin(ctx, c, func() { leave(); done() }, text, values)
	if err != nil || c.entry == nil {
		return r, e.explainCall(err, c.repeated)
	}
	results, err := splitResult(r, 1)
	if err != nil {
		return nil, e.explainCall(err, true)
	}
	return results[0], nil
}

// statement returns the text that makes a call alone, and its arguments.
func (c call) statement() (string, []any) {
	if c.entry != nil {
		return loneSQL, []any{listOf(c.entry)}
	}
	holes := make([]string, len(c.args))
	for i := range holes {
		holes[i] = "$" + strconv.Itoa(i+1)
	}
	return fmt.Sprintf("SELECT @.holdfast_%s(%s)%s", c.function, strings.Join(holes, ", "), commitColumns), c.args
}

// gotNoTurn is the error of a call whose context has ended before it was sent.
func (e *engine) gotNoTurn(cause error) error {
	cause = fmt.Errorf("waiting for one of the pool's connections: %w", cause)
	return e.blamePool(&driver.Error{Kind: driver.Unavailable, Err: cause}, false)
}

// explainCall gives the error of a statement its kind and outcome.
func (e *engine) explainCall(err error, repeated bool) error {
	if err == nil || errors.Is(err, driver.ErrNoConnection) {
		return err
	}
	return e.classify(err, repeated)
}

// queryWithin is [engine.query] within the limit of c.
func (e *engine) queryWithin(ctx context.Context, c call, leave func(), text string, args []any) (result, error) {
	statement := ctx
	if c.limit > 0 {
		var cancel context.CancelFunc
		statement, cancel = context.WithTimeout(ctx, c.limit)
		defer cancel()
	}
	began := time.Now()
	r, err := e.query(statement, leave, text, args)
	if waited := time.Since(began); err != nil && isUnanswered(ctx, c.function, waited) {
		e.dropSilentConnections(waited)
	}
	return r, err
}

// late is how long after its caller has gone a statement may still end. What is
// cut short costs the pool a connection, and a slow server the making of one.
const late = 2 * time.Second

// query returns when the statement has ended, or ctx. Every call may happen
// after its caller has given it up: all are named, and can be made again. It calls
// leave when the connection is free again.
func (e *engine) query(ctx context.Context, leave func(), text string, args []any) (result, error) {
	var r result
	ended := make(chan error, 1)
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(late)
	}
	inner, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline.Add(late))
	via := e.route.Load()
	var connected atomic.Bool
	closed := context.AfterFunc(via.ctx, cancel)
	go func() {
		defer leave()
		defer cancel()
		defer closed()
		defer e.command.Sharing.Reserve()()
		defer time.AfterFunc(slowStatement, e.search).Stop()
		uncount := e.share.count()
		err := withConn(inner, via.db, func(conn *pgx.Conn) (err error) {
			connected.Store(true)
			e.unsynced.noteConnection(conn, e.id)
			r, err = e.commit(inner, conn, text, args)
			return err
		})
		uncount()
		if err != nil && via.ctx.Err() == nil {
			e.search()
		}
		ended <- err
	}()
	select {
	case err := <-ended:
		return r, err
	case <-ctx.Done():
		if connected.Load() {
			return nil, ctx.Err()
		}
		return nil, e.blamePool(ctx.Err(), true)
	}
}
