package pgruns

import (
	"context"
	"database/sql"
	"encoding/json"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"

	"holdfast/fence"
	"holdfast/internal/client/runs"
	"holdfast/internal/pgsetup"
)

// runsShown is the number of runs in a [Lock].
const runsShown = 64

// A Store reads the locks and runs of one schema. It creates nothing, and finds nothing where the
// engine has not been used.
type Store struct {
	DB     *sql.DB
	Schema string
}

// Lock describes a lock with its runs.
type Lock struct {
	Holder      *Holder // nil if it is free
	Waiters     int
	Runs        []runs.Run // the newest first
	RunCount    int
	LastSuccess *runs.Run
}

// Holder is the holder of a [Lock].
type Holder struct {
	Label, Host          string
	Domain, Incarnation  string
	Number               uint64
	Held, LastHeard, TTL time.Duration
}

// Token returns the token of a grant, from the engine's columns.
func Token(lock string, number uint64, domain, incarnation string) (fence.Token, error) {
	d, err := fence.ParseDomain(domain)
	if err != nil {
		return fence.Token{}, err
	}
	i, err := strconv.ParseUint(incarnation, 16, 64)
	return fence.Token{Domain: d, Incarnation: fence.Incarnation(i), Lock: lock, Mode: fence.Exclusive, Number: number}, err
}

// Lock reads a lock. It counts all its keys, so frequent callers use [Store.Newest].
func (s Store) Lock(ctx context.Context, name string) (l Lock, err error) {
	if err = s.query(ctx, &l, SQL("query/lock"), name); err == nil {
		err = s.query(ctx, &l, SQL("query/runs"), name, runsShown, true)
	}
	return l, err
}

// Newest returns the newest runs of a lock, at most limit.
func (s Store) Newest(ctx context.Context, name string, limit int) ([]runs.Run, error) {
	var l Lock
	err := s.query(ctx, &l, SQL("query/runs"), name, limit, false)
	return l.Runs, err
}

// Clear forgets a key unless it is running, and returns its run. That is nil if there is none.
func (s Store) Clear(ctx context.Context, name, key string) (run *runs.Run, err error) {
	err = s.query(ctx, &run, `SELECT coalesce(@.holdfast_run_clear($1::text, $2::text)::text, 'null')`, name, key)
	return run, err
}

// missingObject has the SQLSTATE codes for a schema, table and function that do not exist.
var missingObject = []string{"3F000", "42P01", "42883"}

func (s Store) query(ctx context.Context, result any, query string, args ...any) error {
	var text string
	err := s.DB.QueryRowContext(ctx, InSchema(query, s.Schema), append([]any{pgx.QueryExecModeExec}, args...)...).Scan(&text)
	if slices.Contains(missingObject, pgsetup.SQLState(err)) {
		return nil
	} else if err != nil {
		return err
	}
	return json.Unmarshal([]byte(text), result)
}
