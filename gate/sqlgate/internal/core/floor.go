package core

import "holdfast/fence"

// StateStale is the SQLSTATE with which a database refuses an old token.
const StateStale = "ZHF15"

// BelowFloor returns a StaleError if t is below the floor that read scans, which takes the
// place of a pruned mark. It only explains a failure: the database enforces the floor itself.
func (g *Base) BelowFloor(t fence.Token, read func(dest ...any) error) error {
	floor := t
	// The query fails in a database that was never pruned.
	if read(&floor.Number) == nil && t.Number < floor.Number {
		return &fence.StaleError{Gate: g.Guard.Gate, Offered: t, Seen: floor}
	}
	return nil
}
