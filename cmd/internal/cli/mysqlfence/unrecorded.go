package mysqlfence

import (
	"context"
	"fmt"
)

const (
	// relayKeySQL keeps the part of @holdfast_complete that precedes an ID.
	relayKeySQL = `SET @holdfast_relay = LEFT(@holdfast_complete, LENGTH(@holdfast_complete) - LENGTH(@holdfast_newest))`
	// incompleteSQL also forgets the name, or holdfast_admit would release the lock again after taking it.
	incompleteSQL = `SET @holdfast_released = RELEASE_LOCK(IFNULL(@holdfast_complete, 'holdfast none')), @holdfast_complete = NULL`
	// adoptableLock says that the list has every connection. Of several relays, the gate asks only the first.
	adoptableLock = `IF(IS_USED_LOCK(@holdfast_relay) = CONNECTION_ID(), CONCAT(@holdfast_relay, 0), CONCAT('holdfast ids ', CONNECTION_ID()))`
)

// An idList publishes a relay's connections in named locks, which a backup does not block.
// With it, holdfast_adopt completes the records of a relay that is paused.
type idList struct {
	locks    map[string]bool // the SQL expressions for their names
	isBroken bool            // a connection has neither a record nor a named lock
}

// admitUnrecorded prepares to serve a connection without a record.
func (r *recorder) admitUnrecorded(ctx context.Context, id uint32) error {
	// The statements that follow show that no successor had passed when the evidence became certain.
	if err := r.keepPromise(ctx); err != nil {
		return err
	}
	r.promise.isDue = true
	if err := r.publish(ctx, id); err != nil {
		return err
	}
	// The next holder must see that a record is missing before the program can send anything.
	if err := r.exec(ctx, incompleteSQL); err != nil {
		return err
	}
	if isLocked(r.obstacle) {
		// Other errors do not count: a restore can drop or block the procedure.
		if err := r.call(ctx, "holdfast_admit_unrecorded", id); err == nil || isStale(err) {
			return err
		}
	}
	r.list.isBroken = true
	// This fails if the next holder has killed the control connection meanwhile.
	return r.exec(ctx, "DO RELEASE_LOCK("+adoptableLock+")")
}

// publish adds a connection to the list while the tables are locked. The first call also adds the open ones.
func (r *recorder) publish(ctx context.Context, id uint32) error {
	if !isLocked(r.obstacle) || r.list.isBroken {
		return nil
	}
	names := r.prefixLocks(id)
	if r.list.locks == nil {
		r.list.locks = map[string]bool{}
		for open := range r.open {
			names = append(names, r.prefixLocks(open)...)
		}
		// The root comes last, because the next holder searches the list as soon as it finds that.
		names = append(names, adoptableLock, r.prefixLock(0, 32))
	}
	statement := "DO 0"
	for _, name := range names {
		if !r.list.locks[name] {
			r.list.locks[name] = true
			statement += ", GET_LOCK(" + name + ", 0)"
		}
	}
	err := r.exec(ctx, statement)
	if err != nil {
		r.disconnect() // releases a list that may have gaps
	}
	return err
}

func (r *recorder) prefixLocks(id uint32) []string {
	return []string{r.prefixLock(id, 8), r.prefixLock(id, 16), r.prefixLock(id, 24)}
}

func (r *recorder) prefixLock(id uint32, openBits int) string {
	return fmt.Sprintf("'holdfast ids %d/%d/%d'", r.socket.id, openBits, id>>openBits)
}

// unpublish releases the list, once the records are complete.
func (r *recorder) unpublish(ctx context.Context) error {
	statement := "DO 0"
	for name := range r.list.locks {
		statement += ", RELEASE_LOCK(" + name + ")"
	}
	r.list = idList{}
	return r.exec(ctx, statement)
}
