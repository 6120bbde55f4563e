//go:build integration

package pglock_test

import (
	"context"
	"database/sql"
	"testing"

	"holdfast"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// loseRelease releases a grant, and brings it back as a crash can.
func loseRelease(t *testing.T, db *sql.DB, g *holdfast.Grant) {
	run := statements(t, db, "holdfast")
	run(`CREATE TABLE kept AS SELECT * FROM @.holdfast_request WHERE lock = '` + g.Token().Lock + `'`)
	release(t, g)
	run(`INSERT INTO @.holdfast_request TABLE kept`)
}

// No keepalive is due in this test, so only the new connection can prompt one.
func TestALockerThatReconnectsDropsAGrantThatCameBack(t *testing.T) {
	t.Parallel()
	dsn := pgtest.Shared(t).Database(t)
	db, l := installed(t, dsn), connect(t, dsn+"&application_name=locker", patient)
	loseRelease(t, db, acquire(t, l))
	statements(t, db, "holdfast")(`SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity
WHERE datname = current_database() AND application_name = 'locker'`)

	testutil.Check(t, l.Run(t.Context(), "other", succeed))
	testwait.Until(t, "the end of the grant", func() bool {
		return number(t, db, `SELECT count(*) FROM @.holdfast_holders`) == 0
	})
}

// Each release waited for a sync.
func TestOnlyTheReleaseOfAGrantSkipsTheSync(t *testing.T) {
	t.Parallel()
	dsn := pgtest.Shared(t).Database(t)
	db, l := installed(t, dsn), connect(t, dsn+"&synchronous_commit=on", patient)
	// A deferred trigger sees the setting of the commit.
	statements(t, db, "holdfast")(`CREATE TABLE @.commits (state text, setting text)`,
		`CREATE FUNCTION @.note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
			INSERT INTO @.commits VALUES (OLD.state, current_setting('synchronous_commit'));
			RETURN NULL;
		END $$`,
		`CREATE CONSTRAINT TRIGGER note AFTER DELETE ON @.holdfast_request INITIALLY DEFERRED
		FOR EACH ROW EXECUTE FUNCTION @.note()`)

	g := acquire(t, l)
	waiting, cancel := context.WithCancel(t.Context())
	queued := make(chan struct{}, 1)
	go func() {
		<-queued
		cancel()
	}()
	if _, err := l.Acquire(waiting, g.Token().Lock, holdfast.Queued(queued)); err == nil {
		t.Fatal("the lock has two holders")
	}
	testwait.Until(t, "the cancellation", func() bool {
		return number(t, db, `SELECT count(*) FROM @.commits WHERE (state, setting) = ('waiting', 'on')`) == 1
	})
	release(t, g)
	if number(t, db, `SELECT count(*) FROM @.commits WHERE (state, setting) = ('held', 'off')`) != 1 {
		t.Error("the release has waited for the disk")
	}
}

// Each waiting process added an entry to pg_stat_statements, in which it displaced the application's.
func TestWaitersAddAConstantNumberOfStatements(t *testing.T) {
	t.Parallel()
	server := testutil.Must(pgtest.Start("shared_preload_libraries=pg_stat_statements"))(t)
	t.Cleanup(func() { testutil.Check(t, server.Stop()) })
	dsn := server.Database(t)
	db := installed(t, dsn)
	statements(t, db, "holdfast")(`CREATE EXTENSION pg_stat_statements`)
	acquire(t, connect(t, dsn, patient))
	const listens = `FROM pg_stat_statements WHERE query ~* 'listen' AND query !~ 'pg_stat_statements'`
	for waiters := 1; waiters <= 3; waiters++ {
		waiter := connect(t, dsn, patient)
		go func() { _, _ = waiter.Acquire(t.Context(), "lock") }()
		testwait.Until(t, "the listener", func() bool {
			return number(t, db, `SELECT coalesce(sum(calls), 0)::int `+listens) >= waiters
		})
	}
	if entries := number(t, db, `SELECT count(*) `+listens); entries != 1 {
		t.Errorf("three waiters have added %d entries", entries)
	}
}
