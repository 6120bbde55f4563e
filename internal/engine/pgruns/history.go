package pgruns

import (
	"context"
	"time"
)

// A History has a lock's losses and long holds. All its times are by the database's clock.
type History struct {
	Endings []Ending // the newest first
	Now     time.Time
	// These are the times after which the database has every record of its kind. They are zero before
	// the engine's first grant.
	LossesSince, LongHoldsSince time.Time
}

// An Ending is a grant that has ended.
type Ending struct {
	Number           uint64
	TokenPrefix      string // see [Token]
	Cause, RevokedBy string
	Label, Host, Key string
	Since, Ended     time.Time
	Revoked          time.Time // zero unless it was
}

const historySQL = `SELECT @.holdfast_read_history($1::text, $2::bigint)::jsonb || jsonb_build_object(
	'LossesSince', @.holdfast_history_begins(true),
	'LongHoldsSince', @.holdfast_history_begins(false))`

// History returns at most limit losses of a lock, and as many long holds.
func (s Store) History(ctx context.Context, lock string, limit int) (h History, err error) {
	err = s.Read(ctx, &h, historySQL, lock, limit)
	return h, err
}
