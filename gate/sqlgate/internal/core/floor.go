package core

import (
	"context"

	"holdfast/fence"
)

// StateStale is the SQLSTATE with which a database refuses an old token.
const StateStale = "ZHF15"

// BelowFloor returns a StaleError if t is below the floor that query selects, which takes the
// place of a pruned mark. It only explains a failure: the database enforces the floor itself.
func (g *Base) BelowFloor(ctx context.Context, q Queryer, t fence.Token, query string, args ...any) error {
	floor := t
	// The query fails in a database that was never pruned.
	if q.QueryRowContext(ctx, query, args...).Scan(&floor.Number) == nil && t.Number < floor.Number {
		return &fence.StaleError{Gate: g.Guard.Gate, Offered: t, Seen: floor}
	}
	return nil
}
