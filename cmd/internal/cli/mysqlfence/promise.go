package mysqlfence

import (
	"context"
	_ "embed"
	"fmt"
	"time"
)

var (
	//go:embed sql/promise_key.sql
	promiseKeySQL string
	//go:embed sql/has_room.sql
	hasRoomSQL string
)

const (
	promiseRow = `lock_name = x'%x' AND started = '%s' AND conn = %d`

	addPromiseSQL    = `INSERT IGNORE INTO %s.holdfast_gate_connection VALUES (x'%x', '%s', %d, '%s', %d, 0)`
	setPromiseSQL    = `UPDATE %s.holdfast_gate_connection SET relayed = %s WHERE ` + promiseRow
	removePromiseSQL = `DELETE FROM %s.holdfast_gate_connection WHERE ` + promiseRow
	leaveEvidenceSQL = `CALL %s.holdfast_leave_evidence(x'%x', '%s', %d)`
	hasBegunSQL      = `SELECT IS_USED_LOCK('holdfast evidence %d') <=> %d`
	// noTimeLimitSQL keeps MariaDB from ending the call. MySQL limits no procedure.
	noTimeLimitSQL = `SET autocommit = 1 /*M! , max_statement_time = 0 */`
)

// The values of a promise's row.
const (
	promised    = "NULL"
	notPromised = "0"
	evidence    = "1"
)

// A promise tells the next holder that this relay leaves evidence of any connection without a
// record. If the relay dies and there is none, that holder waits for no other client's statement.
// The gate's promise.sql has the reasoning.
type promise struct {
	key string // with id, it identifies the row
	id  uint32

	isPossible bool          // the gate has the procedure, and this user may call it
	value      string        // what the row is known to say, or ""
	isBinding  bool          // the row may say promised
	isDue      bool          // a connection has needed evidence since the last promise
	call       *evidenceCall // nil if none is running
}

// An evidenceCall is a call of holdfast_leave_evidence, on a connection of its own.
type evidenceCall struct {
	result     chan error
	disconnect context.CancelFunc // the server continues the call
}

func (r *recorder) promiseKey(ctx context.Context) (key string, err error) {
	err = r.control.QueryRowContext(ctx, fmt.Sprintf(promiseKeySQL, r.database)).Scan(&key)
	return key, err
}

// addPromise writes the relay's row, once the records are complete. The key must have been read
// before they were written, so that a restore in between makes the row void.
func (r *recorder) addPromise(ctx context.Context, key string) error {
	p := &r.promise
	if key != p.key {
		if err := r.removePromise(ctx); err != nil {
			return err
		}
		p.abandonCall()
		*p = promise{key: key, id: r.socket.id}
	}
	if err := r.exec(ctx, fmt.Sprintf(addPromiseSQL, r.gate, r.token.Lock, p.key, p.id, r.token.Domain, r.token.Number)); err != nil {
		return err
	}
	p.isPossible = r.exec(ctx, "CALL "+r.gate+".holdfast_leave_evidence(NULL, NULL, NULL)") == nil
	p.value = ""
	return r.renewPromise(ctx)
}

// renewPromise replaces evidence with a new promise. Call it only while the records are complete.
// Near the user's connection limit it withdraws the promise, because a backup would prevent that.
func (r *recorder) renewPromise(ctx context.Context) error {
	p := &r.promise
	if p.isCalling() {
		return nil // the call would overwrite the promise
	}
	var hasRoom bool
	if p.isPossible {
		if err := r.control.QueryRowContext(ctx, hasRoomSQL).Scan(&hasRoom); err != nil {
			return err
		}
	}
	p.isDue = false
	if hasRoom {
		return r.setPromise(ctx, promised)
	}
	return r.setPromise(ctx, notPromised)
}

func (r *recorder) setPromise(ctx context.Context, value string) error {
	p := &r.promise
	if p.value == value {
		return nil
	}
	// A statement that fails may have taken effect.
	p.value, p.isBinding = "", p.isBinding || value == promised
	if err := r.exec(ctx, fmt.Sprintf(setPromiseSQL, r.gate, value, r.token.Lock, p.key, p.id)); err != nil {
		return err
	}
	p.value, p.isBinding = value, value == promised
	return nil
}

func (r *recorder) removePromise(ctx context.Context) error {
	if r.promise.key == "" {
		return nil
	}
	return r.exec(ctx, fmt.Sprintf(removePromiseSQL, r.gate, r.token.Lock, r.promise.key, r.promise.id))
}

// keepPromise returns nil once the next holder is sure to learn that a record may be missing.
func (r *recorder) keepPromise(ctx context.Context) error {
	p := &r.promise
	if p.isCalling() || !p.isBinding {
		return nil
	}
	callErr := r.startEvidenceCall(ctx)
	if callErr == nil {
		return nil
	}
	// The command may have dropped the procedure, and with it the table.
	if key, err := r.promiseKey(ctx); err != nil || key != p.key {
		p.isBinding = err != nil
		return err
	}
	if err := r.setPromise(ctx, evidence); err != nil {
		return fmt.Errorf("%w, and a further connection cannot wait for the gate's tables: %s", err, callErr.Error())
	}
	return nil
}

// startEvidenceCall returns nil once the server is running the call, or has finished it.
func (r *recorder) startEvidenceCall(ctx context.Context) error {
	config := r.config.Clone()
	config.Addr = r.socket.RemoteAddr().String() // the name may lead to another server by now
	conn, socket, err := connect(ctx, config)
	if err != nil {
		return err
	}
	if _, err := conn.ExecContext(ctx, noTimeLimitSQL); err != nil {
		conn.Close()
		return err
	}
	p := &r.promise
	statement := fmt.Sprintf(leaveEvidenceSQL, r.gate, r.token.Lock, p.key, p.id)
	connected, disconnect := context.WithCancel(context.WithoutCancel(ctx))
	call := &evidenceCall{result: make(chan error, 1), disconnect: disconnect}
	p.call, p.value = call, ""
	go func() {
		defer conn.Close()
		_, err := conn.ExecContext(connected, statement)
		call.result <- err
	}()
	for hasBegun := false; !hasBegun; {
		select {
		case err := <-call.result:
			p.endCall(err)
			return err
		case <-time.After(2 * time.Millisecond):
		}
		if err := r.control.QueryRowContext(ctx, fmt.Sprintf(hasBegunSQL, p.id, socket.id)).Scan(&hasBegun); err != nil {
			p.abandonCall()
			return err
		}
	}
	return nil
}

// isCalling reports whether a call that has begun is still running.
func (p *promise) isCalling() bool {
	if p.call == nil {
		return false
	}
	select {
	case err := <-p.call.result:
		p.endCall(err)
		return false
	default:
		return true
	}
}

func (p *promise) endCall(err error) {
	p.abandonCall()
	if err == nil {
		p.value, p.isBinding = evidence, false
	}
}

func (p *promise) abandonCall() {
	if p.call != nil {
		p.call.disconnect()
		p.call = nil
	}
}
