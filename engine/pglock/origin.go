package pglock

import (
	"context"

	"holdfast/internal/driver"
	"holdfast/internal/engine/pgruns"
)

// readOrigin learns what tells this application's runs from those of another in the same database.
// Callers take turns, because the first burst of jobs would otherwise fill the pool with the same
// query, and leave no connection for keepalives.
func (e *engine) readOrigin(ctx context.Context) error {
	if e.hasOrigin.Load() {
		return nil
	}
	select {
	case e.setup <- struct{}{}:
		defer func() { <-e.setup }()
	case <-ctx.Done():
		return e.blamePool(&driver.Error{Kind: driver.Unavailable, Err: ctx.Err()}, false)
	}
	if e.hasOrigin.Load() {
		return nil
	}
	err := e.read(ctx, func(store pgruns.Store) (err error) {
		e.origin, err = store.ReadOrigin(ctx)
		return err
	})
	e.hasOrigin.Store(err == nil)
	return e.explainRead(err)
}

// explainRead gives the error of a read its kind, and looks for the primary after an outage.
func (e *engine) explainRead(err error) error {
	if err == nil || driver.KindOf(err) == driver.Denied {
		return err
	}
	e.search()
	return e.blamePool(&driver.Error{Kind: driver.Unavailable, Err: err}, false)
}
