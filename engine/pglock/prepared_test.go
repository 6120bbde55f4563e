//go:build integration

package pglock_test

import (
	"testing"

	"holdfast/engine/pglock"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

func TestADirectConnectionPreparesItsCallsAgainAfterADiscard(t *testing.T) {
	t.Parallel()
	db := testutil.OpenDB(t, "pgx", pgtest.Shared(t).Database(t)+"&default_query_exec_mode=exec")
	db.SetMaxOpenConns(1)
	l := testutil.Must(pglock.New(t.Context(), db, &pglock.Options{Options: patient}))(t)
	defer l.Close(t.Context())
	for range 2 {
		for range 10 {
			testutil.Check(t, l.Run(t.Context(), "billing", succeed))
		}
		const prepared = `SELECT count(*) FROM pg_prepared_statements WHERE name ~ '^holdfast' AND statement ~ '_serve'`
		if count := number(t, db, prepared); count != 1 {
			t.Errorf("%d statements are prepared, want 1", count)
		}
		testutil.Must(db.Exec(`DISCARD ALL`))(t)
	}
}

// The statements of all clients would pile up in the pooler's sessions, which outlive those clients.
func TestNothingIsPreparedBehindAPooler(t *testing.T) {
	t.Parallel()
	pooler := testutil.Must(pgtest.Shared(t).StartBouncer("default_pool_size = 1"))(t)
	t.Cleanup(func() { _ = pooler.Close() })
	db := testutil.OpenDB(t, "pgx", pooler.DSN(database(t, direct(t).db)))
	db.SetMaxOpenConns(1)
	l := testutil.Must(pglock.New(t.Context(), db, &pglock.Options{Options: patient}))(t)
	defer l.Close(t.Context())
	for range 10 {
		testutil.Check(t, l.Run(t.Context(), "billing", succeed))
	}
	if count := number(t, db, `SELECT count(*) FROM pg_prepared_statements WHERE statement ~ '_serve'`); count != 0 {
		t.Errorf("%d statements are prepared, want none", count)
	}
}
