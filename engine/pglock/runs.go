package pglock

import (
	"context"
	"database/sql"
	"math"
	"time"

	"holdfast"
	"holdfast/internal/client/locker"
	"holdfast/internal/driver"
	"holdfast/internal/engine/pgruns"
)

// RunOptions are the settings of [OnceFor]. Zero fields select the defaults.
type RunOptions struct {
	// RetryFailed lets a key run again unless it has succeeded. The acquire then waits for a key
	// that is running.
	RetryFailed bool
	// Remember is how long the run is remembered after its end, from 1 s to 400 days. The default
	// is 45 days. A forgotten key runs again.
	Remember time.Duration
}

// OnceFor makes a call of Run do one occurrence of a job, such as a date. The key has at most 128
// bytes, with the characters of a lock name. A key that has run is refused with
// [holdfast.ErrClosed], and [RunOf] describes that run. The option also works on the Holdfast
// server and in memlock. [holdfast.FencedLocker.RunOnceFor] is easier to use.
//
// Pass it to Run, whose function decides the outcome. Acquire refuses it. A run whose session ends
// is lost. An acquire that fails leaves the key unused.
//
// A nil o selects the defaults.
func OnceFor(key string, o *RunOptions) holdfast.HoldOption {
	if o == nil {
		o = &RunOptions{}
	}
	run := &driver.RunRequest{Key: key, RetryFailed: o.RetryFailed, Remember: o.Remember}
	return locker.WithTerms(driver.Terms{Run: run})
}

// A Run is the latest attempt at one key of a lock. It is the same type as in package cluster,
// but has no SessionID here. [holdfast.Run] lists the fields.
type Run = driver.Run

// RunOf returns the run because of which an acquire was refused with [holdfast.ErrClosed], or
// nil if err has another cause.
func RunOf(err error) *Run { return driver.RunOf(err) }

// Runs returns the newest runs of a lock, at most limit. An empty schema means DefaultSchema.
func Runs(ctx context.Context, db *sql.DB, schema, lock string, limit int) ([]Run, error) {
	schema, err := checkSchema(schema)
	if err != nil {
		return nil, err
	}
	return pgruns.Store{DB: db, Schema: schema}.Newest(ctx, lock, min(max(limit, 0), math.MaxInt32))
}
