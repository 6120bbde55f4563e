package pgfence

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"slices"
	"time"

	"holdfast/cmd/internal/cli/remote"
	"holdfast/fence"
	"holdfast/internal/pgsetup"
	"holdfast/internal/sleep"
)

// A claim keeps the lock exclusive if the command replaces the engine's tables, which ends its
// grant. It is a shared advisory lock whose key has the OID of the table that recorded the grant.
// A holder from newer tables waits for all claims on older ones. A nil claim does nothing.
type claim struct {
	conn  *sql.Conn
	table uint32
	since time.Time
}

const (
	claimClass    = "1752132708"
	grants        = "holdfast.holdfast_lock_request"
	databaseLocks = `pg_locks WHERE database = (SELECT oid FROM pg_database WHERE datname = current_database())`
)

// claimLock takes a claim if this database has granted the token.
func (d *Database) claimLock(ctx context.Context, token fence.Token) error {
	d.claim.close()
	if d.claim = nil; !d.MayKeepLock {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	conn, err := d.db.DB.Conn(ctx)
	if err != nil {
		return err
	}
	c := &claim{conn: conn}
	var blocker sql.NullString
	err = conn.QueryRowContext(ctx, `SELECT r.tableoid, now(), pg_advisory_lock_shared(`+claimClass+`, r.tableoid::int)::text,
(SELECT min(pid) FROM `+databaseLocks+` AND locktype = 'advisory' AND objsubid = 2 AND classid = `+claimClass+` AND objid <> r.tableoid)
FROM `+grants+` AS r WHERE lock = $1 AND number = $2 AND state = 'held'`, token.Lock, token.Number).Scan(&c.table, &c.since, new(string), &blocker)
	if state := pgsetup.SQLState(err); errors.Is(err, sql.ErrNoRows) || state == stateNoPrivilege || slices.Contains(damageStates, state) {
		return conn.Close() // another database keeps the lock
	} else if err != nil {
		return errors.Join(err, conn.Close())
	}
	if d.claim = c; blocker.Valid {
		return &fence.UndrainedError{Gate: "postgres", Offered: token, By: "session " + blocker.String + ", whose command has replaced the lock's tables", Err: pgsetup.ErrRestoring}
	}
	return nil
}

func (c *claim) close() {
	if c != nil {
		_ = c.conn.Raw(func(any) error { return driver.ErrBadConn }) // closes it, and so releases the claim
	}
}

// replaced reports whether the claim stands, and the engine's tables are gone or are being dropped.
func (c *claim) replaced(ctx context.Context) (replaced bool) {
	if c == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), remote.CallTimeout)
	defer cancel()
	err := c.conn.QueryRowContext(ctx, `SELECT NOT EXISTS (SELECT FROM pg_class WHERE oid = $1) OR EXISTS (SELECT FROM `+databaseLocks+`
AND mode = 'AccessExclusiveLock' AND relation IN (SELECT oid FROM pg_class WHERE starts_with(relname, 'holdfast_lock')))`, c.table).Scan(&replaced)
	return err == nil && replaced
}

// extendOverRestore keeps the command's lease alive while its claim takes the place of the
// grant. Otherwise it passes on the loss of the grant.
func (r *run) extendOverRestore(ctx context.Context) {
	grant := r.grant.Context()
	for ctx.Err() == nil {
		asked, lost := time.Now(), context.Cause(grant)
		if r.claim.replaced(ctx) {
			r.extendedTo.Store(new(asked.Add(r.Timing.TTL)))
		} else if lost != nil {
			r.Stop(lost)
			return
		}
		sleep.For(ctx, min(r.Timing.KeepaliveInterval, time.Second))
	}
}
