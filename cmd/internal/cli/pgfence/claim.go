package pgfence

import (
	"context"
	"database/sql"
	"database/sql/driver"
	_ "embed"
	"errors"
	"slices"
	"time"

	"holdfast/cmd/internal/cli/remote"
	"holdfast/fence"
	"holdfast/internal/base/pgsetup"
	"holdfast/internal/base/sleep"
)

// A claim keeps the lock exclusive if the command replaces the engine's tables, which ends its
// grant. It is a shared advisory lock whose key has the OID of the table that recorded the grant.
// A holder from newer tables waits for all claims on older ones. A nil claim does nothing.
type claim struct {
	conn  *sql.Conn
	table uint32
	since time.Time
}

const grants = "holdfast.holdfast_request"

var (
	//go:embed sql/claim.sql
	claimSQL string
	//go:embed sql/engine_replaced.sql
	engineReplacedSQL string
)

// claimLock takes a claim if this database has granted the token.
func (d *Database) claimLock(ctx context.Context, token fence.Token) error {
	d.claim.close()
	d.claim = nil
	if !d.MayKeepLock {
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
	err = conn.QueryRowContext(ctx, claimSQL, token.Lock, token.Number).Scan(&c.table, &c.since, new(string), &blocker)
	if state := pgsetup.SQLState(err); errors.Is(err, sql.ErrNoRows) || state == stateNoPrivilege || slices.Contains(damageStates, state) {
		return conn.Close() // another database keeps the lock
	} else if err != nil {
		return errors.Join(err, conn.Close())
	}
	d.claim = c
	if blocker.Valid {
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
	err := c.conn.QueryRowContext(ctx, engineReplacedSQL, c.table).Scan(&replaced)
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
