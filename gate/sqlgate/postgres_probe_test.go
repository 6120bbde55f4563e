//go:build integration

package sqlgate_test

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// An unprobed is a database with a gate that no program has opened yet.
type unprobed struct {
	t   *testing.T
	dsn string
	db  *sql.DB
}

func newUnprobed(t *testing.T) unprobed {
	dsn := pgtest.Shared(t).Database(t)
	u := unprobed{t, dsn, openPG(t, dsn)}
	if err := sqlgate.Install(t.Context(), u.db, sqlgate.Config{}); err != nil {
		t.Fatal(err)
	}
	testutil.Must(u.db.Exec(`INSERT INTO holdfast.holdfast_gate VALUES ('', '')`))(t)
	return u
}

// sessions counts those of the database that meet a condition.
func (u unprobed) sessions(condition string) (n int) {
	query := `SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND ` + condition
	if err := u.db.QueryRow(query).Scan(&n); err != nil {
		u.t.Fatal(err)
	}
	return n
}

// The probe took a skipped row for a missing serialization failure. PostgreSQL also skips an outdated
// row while another session queues for it, as other openers do for an instant. So one of many programs
// that started together on a new database was told that it cannot fence.
func TestProbeWaitsForOtherOpeners(t *testing.T) {
	t.Parallel()
	u := newUnprobed(t)
	const lockRow = `SELECT FROM holdfast.holdfast_gate WHERE lock = '' FOR `
	first := testutil.Must(u.db.BeginTx(t.Context(), nil))(t)
	defer first.Rollback()
	testutil.Must(first.Exec(lockRow + "KEY SHARE"))(t)
	queued, opened := make(chan error, 1), make(chan error, 1)
	go func() {
		_, err := u.db.Exec(lockRow + "UPDATE")
		queued <- err
	}()
	const waits = `wait_event_type = 'Lock'`
	testwait.Until(t, "a queue for the row", func() bool { return u.sessions(waits) == 1 })

	db := openPG(t, u.dsn)
	go func() {
		_, err := sqlgate.NewPostgres(t.Context(), db, sqlgate.Config{Lock: "invoices", Bound: testwait.Timeout})
		opened <- err
	}()
	testwait.Until(t, "the probe's wait or end", func() bool { return len(opened) > 0 || u.sessions(waits) == 2 })
	if err := errors.Join(first.Rollback(), <-queued, <-opened); err != nil {
		t.Fatal(err)
	}
}

// A beforeStatement is called with the text of each statement of a pool.
type beforeStatement func(text string)

func (f beforeStatement) TraceQueryStart(ctx context.Context, _ *pgx.Conn, q pgx.TraceQueryStartData) context.Context {
	f(q.SQL)
	return ctx
}

func (beforeStatement) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

// The server ends the sessions of an opener that stalls for a bound. The probe took the row that this
// had freed for proof that the database cannot fence.
func TestStalledProbeGivesNoVerdict(t *testing.T) {
	t.Parallel()
	// The opener stalls before the first statement with the second text that follows one with the first.
	for name, at := range map[string][2]string{
		"with the row locked":    {"FOR KEY SHARE", "begin"},
		"before it tries a lock": {"FOR KEY SHARE", "FOR UPDATE"},
		"with an old snapshot":   {"SET active", "FOR SHARE"},
		"before the test commit": {"'probe'", "commit"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			u := newUnprobed(t)
			var isNear, hasStalled bool
			config := testutil.Must(pgx.ParseConfig(u.dsn))(t)
			config.Tracer = beforeStatement(func(text string) {
				if isNear && !hasStalled && strings.Contains(text, at[1]) {
					hasStalled = true
					testwait.Until(t, "the idle limit", func() bool {
						return u.sessions(`state = 'idle in transaction'`) == 0
					})
				}
				isNear = isNear || strings.Contains(text, at[0])
			})
			db := stdlib.OpenDB(*config)
			defer db.Close()
			testwait.Until(t, "the stall", func() bool { // a busy machine may exceed the bound earlier
				isNear = false
				_, err := sqlgate.NewPostgres(t.Context(), db, sqlgate.Config{Lock: "invoices", Bound: time.Second})
				if errors.Is(err, sqlgate.ErrCannotFence) {
					t.Fatal(err)
				}
				return hasStalled
			})
		})
	}
}
