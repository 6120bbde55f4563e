package pglock

import (
	"context"
	"sync"

	"holdfast/internal/driver"
	"holdfast/internal/engine/pgruns"
)

// An origin tells the runs of this engine's application from those of another in the same database.
type origin struct {
	text     string // see [pgruns.OriginSQL]
	compares bool   // the role may read the origins of other runs
}

// maxOwnRuns is the most runs whose origin is remembered. All are forgotten when another is added.
const maxOwnRuns = 256

// ownRuns are runs that have the engine's origin, so that their duplicates need not read it again.
type ownRuns struct {
	sync.Mutex
	ids map[runID]bool
}

func (r *ownRuns) has(id runID) bool {
	r.Lock()
	defer r.Unlock()
	return r.ids[id]
}

func (r *ownRuns) add(id runID) {
	r.Lock()
	defer r.Unlock()
	if r.ids == nil || len(r.ids) >= maxOwnRuns {
		r.ids = make(map[runID]bool)
	}
	r.ids[id] = true
}

// readOrigin is called before the first request with a key.
func (e *engine) readOrigin(ctx context.Context) error {
	err := e.read(ctx, func(store pgruns.Store) (err error) {
		if e.origin.text, err = store.ReadOrigin(ctx); err != nil {
			return err
		}
		access, err := store.Access(ctx)
		e.origin.compares = access.ReadsJobs
		return err
	})
	return e.explainRead(err)
}

// checkOrigin fails if the run that has used a key belongs to another application, whose work is not this one's.
func (e *engine) checkOrigin(ctx context.Context, lock string, run Run) error {
	id := runID{lock, run.Grant}
	if !e.origin.compares || e.ownRuns.has(id) {
		return nil
	}
	var runSchema, ownSchema string
	err := e.read(ctx, func(store pgruns.Store) (err error) {
		runSchema, ownSchema, err = store.OtherSchema(ctx, lock, run.Grant, e.origin.text)
		return err
	})
	if err != nil {
		return e.explainRead(err)
	}
	if runSchema == ownSchema {
		e.ownRuns.add(id)
		return nil
	}
	return &driver.Error{Kind: driver.Invalid, Outcome: driver.No, Lock: lock, Err: pgruns.OtherSchemaError(run.Key, runSchema, ownSchema)}
}

// explainRead gives the error of a read its kind, and looks for the primary after an outage.
func (e *engine) explainRead(err error) error {
	if err == nil || driver.KindOf(err) == driver.Denied {
		return err
	}
	e.search()
	return e.blamePool(&driver.Error{Kind: driver.Unavailable, Err: err}, false)
}
