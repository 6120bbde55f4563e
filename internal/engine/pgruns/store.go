package pgruns

import (
	"context"
	"database/sql"
	"encoding/json"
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
}

// Lock describes a lock with its runs.
type Lock struct {
	Holders     []Holder // by slot
	Limit       uint32   // 0 without a holder or a waiter
	Sealed      bool     // no reader may join the holders
	Waiters     int
	Runs        []driver.Run // the newest first
	RunCount    int
	LastSuccess *driver.Run
	// LastRunDismissed is true if the newest run has failed, but does not count as a failure.
	LastRunDismissed bool
	LastHold         *LastHold
}

// LastHold is the last hold of a scheduler's job.
type LastHold struct {
	Label, Host  string
	Since, Ended time.Time
	Ago          time.Duration
}

// Holder is a holder of a [Lock].
type Holder struct {
	Label, Host, Kind    string
	Overdue              bool
	Number               uint64 // of the grant; readers share the token of the first
	TokenPrefix          string // see [Token]
	Since                time.Time
	Held, LastHeard, TTL time.Duration
	// RevokeCause is empty unless the holder must stop. RevokedBy is the operator, if there is one.
	RevokeCause, RevokedBy string
}

// A Waiter is a client in the queue of a lock.
type Waiter struct {
	Label, Host, Key string
	Kind             string // as in the view, or "standby"
	Shared           bool
	Waited           time.Duration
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

const locksSQL = `SELECT json_agg(
	@.holdfast_read_lock(name)::jsonb || @.holdfast_read_runs(name, $2::bigint, true, nullif($3::bigint, 0))::jsonb
	ORDER BY place)
FROM json_array_elements_text($1::json) WITH ORDINALITY AS page (name, place)`

// Locks reads the named locks of an engine that exists, each with at most limit runs. It counts the
// keys of at most mostCounted attempts, or of all if that is 0. Frequent callers use [Store.Newest].
func (s Store) Locks(ctx context.Context, names []string, limit, mostCounted int) (locks []Lock, _ error) {
	list, err := json.Marshal(names)
	if err != nil {
		return nil, err
	}
	err = s.Query(ctx, &locks, locksSQL, string(list), limit, mostCounted)
	return locks, err
}

const queueSQL = `SELECT json_agg(@.holdfast_describe_waiter(waiter) ORDER BY place)
FROM @.holdfast_waiters AS waiter
WHERE lock = $1::text AND place <= $2::bigint`

// Queue returns the first waiters of a lock in an engine that exists, at most limit.
func (s Store) Queue(ctx context.Context, name string, limit uint32) (waiters []Waiter, err error) {
	err = s.Query(ctx, &waiters, queueSQL, name, limit)
	return waiters, err
}

// RunsSearched is how many of a lock's newest runs the start of a scheduled job reads.
const RunsSearched = 8

// Newest returns the newest runs of a lock, at most limit.
func (s Store) Newest(ctx context.Context, name string, limit int) ([]driver.Run, error) {
	var l Lock
	err := s.Read(ctx, &l, `SELECT @.holdfast_read_runs($1::text, $2::bigint)`, name, limit)
	return l.Runs, err
}

// Declaration returns what a start needs to know about its job, in an engine that exists.
func (s Store) Declaration(ctx context.Context, name string) (driver.Job, error) {
	var found struct {
		driver.Job
		Schedule *struct {
			driver.Declaration
			EveryMs, GraceMs int64
		}
	}
	err := s.Query(ctx, &found, `SELECT @.holdfast_read_declaration($1::text)`, name)
	if d := found.Schedule; d != nil {
		d.Every = time.Duration(d.EveryMs) * time.Millisecond
		d.Grace = time.Duration(d.GraceMs) * time.Millisecond
		found.Job.Schedule = &d.Declaration
	}
	return found.Job, err
}

// Declare stores a job's schedule. With ifNew, it leaves a declared or retired job as it is. With
// restart, earlier occurrences are not expected.
func (s Store) Declare(ctx context.Context, name string, d driver.Declaration, ifNew, restart bool) error {
	const statement = `SELECT @.holdfast_declare(
	$1::text, $2::text, $3::text, $4::bigint, $5::bigint, $6::text, $7::boolean, $8::boolean, $9::boolean)`
	return s.Query(ctx, nil, statement,
		name, d.Cron, d.TimeZone, d.Every.Milliseconds(), d.Grace.Milliseconds(), d.Failures, ifNew, restart,
		d.Provisional)
}

// Ensure declares a job unless it is declared or retired, and returns its declaration.
func (s Store) Ensure(ctx context.Context, name string, d driver.Declaration) (driver.Job, error) {
	job, err := s.Declaration(ctx, name)
	if err != nil || job.Schedule != nil || job.Retired {
		return job, err
	}
	if err := s.Declare(ctx, name, d, true, true); err != nil {
		return job, err
	}
	return s.Declaration(ctx, name)
}

// Names returns the next names with a prefix in an engine that exists, at most limit. Each has a holder,
// a waiter, a run or a last hold, unless that has expired.
func (s Store) Names(ctx context.Context, prefix, after string, limit int) (names []string, err error) {
	err = s.Query(ctx, &names, `SELECT @.holdfast_list_locks($1::text, $2::text, $3::int)`, prefix, after, limit)
	return names, err
}
