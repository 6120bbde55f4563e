package pgruns

import (
	"context"
	"database/sql"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"holdfast/fence"
	"holdfast/internal/driver"
)

// A Store is the tables of one schema. Its reads create nothing, and find nothing where the engine
// has not been used.
type Store struct {
	DB     *sql.DB
	Schema string
	// Origin is the application's schema, if the address names it in a driver's own parameter.
	// Otherwise the session's search path counts.
	Origin string
	// Created, if not nil, is called when this store has created the engine's first tables.
	Created func()
	// Sharing is the engine's, if it uses DB too. See [CommandOptions].
	Sharing *Sharing
	// Shortcuts is nil, except in a command that is about to open a session.
	Shortcuts *Shortcuts
}

// Lock describes a lock with its runs.
type Lock struct {
	Holders     []Holder              // by slot
	Revocations map[uint64]Revocation // by the number of the grant, which may have ended
	Limit       uint32                // 0 without a holder or a waiter
	Sealed      bool                  // no reader may join the holders
	Waiters     int
	Runs        []driver.Run // the newest first
	RunCount    int
	LastSuccess *driver.Run
	// LastDismissed is the number of the newest run that does not count if it has failed, or 0.
	LastDismissed uint64
}

// Holder is a holder of a [Lock].
type Holder struct {
	Label, Host          string
	Number               uint64 // of the grant; readers share the token of the first
	TokenPrefix          string // see [Token]
	Since                time.Time
	Held, LastHeard, TTL time.Duration
}

// A Revocation says why a holder must stop.
type Revocation struct{ Cause, By string }

// A Waiter is a client in the queue of a lock.
type Waiter struct {
	Label, Host string
	Shared      bool
}

// Token returns the token of a grant. prefix is its text up to the lock's name, as the SQL gives it.
func Token(lock, prefix string) (fence.Token, error) {
	t, err := fence.ParseToken(prefix + "lock") // any name that needs no escapes
	if err != nil {
		return fence.Token{}, err
	}
	t.Lock = lock
	return t, nil
}

// Locks reads the named locks in one query, each with at most limit runs. It counts all their keys,
// so frequent callers use [Store.Newest].
func (s Store) Locks(ctx context.Context, a Access, names []string, limit int) ([]Lock, error) {
	locks := make([]Lock, len(names))
	if !a.HasLocks {
		return locks, nil
	}
	// Each part selects some of the fields of a Lock.
	parts := []string{SQL("query/lock")}
	if a.ReadsJobs {
		parts = append(parts, SQL("query/revocation"), SQL("query/dismissed"))
	}
	if a.HasRuns {
		parts = append(parts, a.describing("query/runs"))
	}
	columns := "(" + strings.Join(parts, ")::json, (") + ")::json"
	columns = strings.NewReplacer("$1", "page.name", "$2", strconv.Itoa(limit), "$3", "true").Replace(columns)
	query := `SELECT json_agg(json_build_array(` + columns + `) ORDER BY page.place)
FROM json_array_elements_text($1::json) WITH ORDINALITY AS page (name, place)`
	list, err := json.Marshal(names)
	if err != nil {
		return nil, err
	}
	var rows [][]json.RawMessage
	if err := ignoreMissing(s.QueryPage(ctx, &rows, query, string(list))); err != nil {
		return nil, err
	}
	for i, row := range rows {
		for _, part := range row {
			if err := json.Unmarshal(part, &locks[i]); err != nil {
				return nil, err
			}
		}
	}
	return locks, nil
}

// Queue returns the first waiters of a lock, at most limit.
func (s Store) Queue(ctx context.Context, name string, limit uint32) (waiters []Waiter, err error) {
	err = s.queryExisting(ctx, &waiters, SQL("query/queue"), name, limit)
	return waiters, err
}

// RunsSearched is how many of a lock's newest runs the start of a scheduled job reads.
const RunsSearched = 8

// Newest returns the newest runs of a lock, at most limit.
func (s Store) Newest(ctx context.Context, name string, limit int) ([]driver.Run, error) {
	var l Lock
	err := s.queryExisting(ctx, &l, SQL("query/runs"), name, limit, false)
	if err != nil || !slices.ContainsFunc(l.Runs, func(r driver.Run) bool { return r.Outcome == "lost" }) {
		return l.Runs, err
	}
	// Only the tables of jobs know when and why a run was lost.
	a, err := s.Access(ctx)
	if err == nil && a.ReadsJobs {
		l = Lock{}
		err = s.queryExisting(ctx, &l, a.describing("query/runs"), name, limit, false)
	}
	return l.Runs, err
}

// Declare stores a job's schedule. With ifNew, it leaves a declared or retired job as it is. With
// restart, earlier occurrences are not expected.
func (s Store) Declare(ctx context.Context, name string, d driver.Declaration, ifNew, restart bool) error {
	return s.Query(ctx, nil, SQL("query/job_declare"), name, d.Cron, d.TimeZone, d.Every.Milliseconds(), d.Grace.Milliseconds(), d.Failures, ifNew, restart)
}

// Clear forgets a key unless it is running, and returns its run. That is nil if there is none.
func (s Store) Clear(ctx context.Context, name, key string) (run *driver.Run, err error) {
	isUsed, err := s.IsUsed(ctx)
	if err != nil || !isUsed {
		return nil, classify(err)
	}
	if err := s.requireSafe(ctx); err != nil {
		return nil, err
	}
	err = s.Query(ctx, &run, `SELECT coalesce(@.holdfast_run_clear($1::text, $2::text)::text, 'null')`, name, key)
	return run, err
}

// Names returns the sorted names with a prefix that may have a holder, a waiter or a run.
func (s Store) Names(ctx context.Context, a Access, prefix string) (_ []string, err error) {
	var inUse, withRuns []string
	if a.HasLocks {
		err = s.Query(ctx, &inUse, SQL("query/locks_in_use"), prefix)
	}
	if err == nil && a.HasRuns {
		err = s.Query(ctx, &withRuns, SQL("query/locks_with_runs"), prefix)
	}
	return slices.Compact(slices.Sorted(slices.Values(append(inUse, withRuns...)))), err
}

// describing returns a query with the best description of runs that the role can use.
func (a Access) describing(name string) string {
	if !a.ReadsJobs {
		return SQL(name)
	}
	return strings.NewReplacer("@.holdfast_run_describe(lock, key, attempt)", SQL("query/describe"),
		"holdfast_run_describe", "holdfast_job_describe").Replace(SQL(name))
}
