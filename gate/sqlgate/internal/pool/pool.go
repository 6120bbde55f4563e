// Package pool waits for a connection of the application's pool, and tells a full pool from a
// database that does not answer.
package pool

import (
	"database/sql"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
	"weak"
)

// Stats is the state of a pool.
type Stats struct {
	Size    int // 0 is unlimited
	InUse   int
	Opening int // 0 if InUse includes them
	// Served grows whenever a waiter gets a connection.
	Served int64
}

// A Pool is one gate's view of a connection pool.
type Pool struct {
	stats  func() Stats
	shared *shared
}

// shared is what all gates of a pool have learned about it. It must not refer to the pool.
type shared struct {
	abandoned atomic.Int64 // the total length of the gates' failed waits, in nanoseconds
	silent    atomic.Bool  // the database has not answered, and no gate has got a connection since
	advised   atomic.Bool  // the advice was logged, and no gate has got a connection since
}

// These map weak pointers to pools, to a *shared and to the Pool behind a wrapper.
var sharedOf, wrapped sync.Map

// New returns the view of a pool that is not a [sql.DB].
func New[T any](pool *T, stats func() Stats) Pool {
	return Pool{stats: stats, shared: attach(&sharedOf, pool, new(shared))}
}

// Wrap declares that db takes its connections from p.
func Wrap(db *sql.DB, p Pool) { attach(&wrapped, db, p) }

// Of returns the view of the pool from which db takes its connections.
func Of(db *sql.DB) Pool {
	if p, ok := wrapped.Load(weak.Make(db)); ok {
		return p.(Pool)
	}
	known := attach(&sharedOf, db, new(shared))
	return Pool{shared: known, stats: func() Stats {
		// database/sql counts only the time of the waits that have ended, with or without a
		// connection. A wait that the application has abandoned therefore looks like progress.
		s := db.Stats()
		served := s.WaitDuration - time.Duration(known.abandoned.Load())
		return Stats{Size: s.MaxOpenConnections, InUse: s.InUse, Served: int64(served)}
	}}
}

// attach returns the value that m has for owner, after it has stored value if there was none. The
// entry is deleted when owner is garbage collected.
func attach[Owner, Value any](m *sync.Map, owner *Owner, value Value) Value {
	key := any(weak.Make(owner))
	actual, known := m.LoadOrStore(key, value)
	if !known {
		runtime.AddCleanup(owner, m.Delete, key)
	}
	return actual.(Value)
}
