//go:build integration

package pglock_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/pglock"
	"holdfast/internal/engine/pgruns"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

// patient has limits that no stall reaches, and sends no keepalive during a test.
var patient = holdfast.Options{TTL: time.Hour, OpenTimeout: time.Minute}

func connect(t *testing.T, address string, o holdfast.Options) *holdfast.FencedLocker {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	l := testutil.Must(pglock.Connect(ctx, address, &pglock.Options{Options: o}))(t)
	t.Cleanup(func() { _ = lockertest.Close(l) })
	return l
}

// installed returns one connection to a database with the engine.
func installed(t *testing.T, dsn string) *sql.DB {
	db := testutil.OpenDB(t, "pgx", dsn)
	db.SetMaxOpenConns(1)
	testutil.Must(db.Exec(pgruns.UpgradeSQL(pglock.DefaultSchema, pgruns.UpgradeOptions{})))(t)
	return db
}

func number(t *testing.T, db *sql.DB, query string) (n int) {
	t.Helper()
	testutil.Check(t, db.QueryRow(pgruns.InSchema(query, pglock.DefaultSchema)).Scan(&n))
	return n
}

// A keepalive must stay short beside many overdue grants, and still report them all.
func TestManyMaximumHolds(t *testing.T) {
	t.Parallel()
	const (
		locks = 2000
		rows  = `SELECT count(*) FROM @.holdfast_request`
		held  = `SELECT json_array_length(@.holdfast_keepalive(id)->'held') FROM @.holdfast_session`
	)
	dsn := pgtest.Shared(t).Database(t)
	db, l := installed(t, dsn), connect(t, dsn, patient)
	testutil.Must(l.Acquire(t.Context(), "nightly", holdfast.MaxHold(24*time.Hour), holdfast.UntilClose()))(t)
	var grants []*holdfast.Grant
	for i := range locks {
		grants = append(grants, testutil.Must(l.Acquire(t.Context(), fmt.Sprint("order/", i), holdfast.MaxHold(time.Hour)))(t))
	}
	want := func(when string, wantHeld, wantRows int) {
		t.Helper()
		if gotHeld, gotRows := number(t, db, held), number(t, db, rows); gotHeld != wantHeld || gotRows != wantRows {
			t.Errorf("%s: %d grants and %d rows, want %d and %d", when, gotHeld, gotRows, wantHeld, wantRows)
		}
	}
	want("all are held", locks+1, locks+1)
	statements(t, db, "holdfast")(`UPDATE @.holdfast_request SET revoke_at = now() WHERE lock ~ '[02468]$'`)
	want("half are overdue", locks/2+1, locks+1)
	for _, g := range grants {
		_ = g.Release(t.Context()) // the client may have learned that it is lost
	}
	want("all are released", 1, 1)
}

// Staging's run made production skip its job, with one warning.
func TestSkipBecauseOfAnotherSchemaFails(t *testing.T) {
	t.Parallel()
	dsn := pgtest.Shared(t).Database(t)
	installed(t, dsn)
	for range 2 {
		testutil.Must(connect(t, dsn+"&schema=staging", patient).RunOnceFor(t.Context(), "billing", "monday", succeed))(t)
	}
	testutil.Must(connect(t, dsn+"&schema=staging&search_path=other", patient).RunOnceFor(t.Context(), "billing", "monday", succeed))(t)
	production := connect(t, dsn+"&schema=production", patient)
	for range 30 {
		if _, err := production.RunOnceFor(t.Context(), "billing", "monday", succeed); !errors.Is(err, holdfast.ErrInvalid) || !strings.Contains(err.Error(), `schema "staging"`) {
			t.Fatalf("got %v", err)
		}
	}
	if !testutil.Must(production.RunOnceFor(t.Context(), "production/billing", "monday", succeed))(t).Ran {
		t.Error("the job with another name was skipped")
	}
}
