//go:build integration

package sqlgate_test

import (
	"context"
	"database/sql"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/pgtest"
)

func TestPostgresArmIsBoundedAndNamesWhoBlocks(t *testing.T) {
	armIsBounded(t, newPGShop(t, "&application_name=billing").endNobody().shared(), "billing")
}

func TestPostgresCrowdOfSharers(t *testing.T) {
	s := onPostgres(t)
	s.exec(`CREATE TABLE slow (v int)`)
	s.exec(`CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(0.05); RETURN NULL; END $$`)
	s.exec(`CREATE CONSTRAINT TRIGGER slow AFTER INSERT ON slow DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION slow()`)
	crowdOfSharers(t.Context(), t, s, `INSERT INTO slow VALUES (1)`)
}

func TestPostgresKilledBackend(t *testing.T) {
	s := onPostgres(t)
	killedSession(t, s, func() {
		s.exec(`SELECT pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted AND database = (SELECT oid FROM pg_database WHERE datname = current_database())`)
	})
}

// After a crash of the whole server the marks are there, and gates that were
// open go on.
func TestPostgresServerCrashes(t *testing.T) {
	c, err := pgtest.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Stop(); err != nil {
			t.Error(err)
		}
	})
	db := openPG(t, c.DSN("postgres"))
	if _, err := db.Exec(`CREATE TABLE ledger (token text, value text)`); err != nil {
		t.Fatal(err)
	}
	g, err := sqlgate.NewPostgres(t.Context(), db, sqlgate.Config{Lock: "invoices", Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	write := func(n uint64) error {
		return g.Do(t.Context(), armedAt(g, token(n)), nil, func(ctx context.Context, tx *sql.Tx) error { return put(ctx, tx, n, "v") })
	}
	if err := write(33); err != nil {
		t.Fatal(err)
	}
	if err := g.Arm(t.Context(), token(34)); err != nil {
		t.Fatal(err)
	}
	err = g.Do(t.Context(), armedAt(g, token(34)), nil, func(ctx context.Context, tx *sql.Tx) error {
		if err := put(ctx, tx, 34, "lost"); err != nil {
			return err
		}
		return errors.Join(c.End(), c.Run())
	})
	if err == nil {
		t.Error("a transaction outlived the server")
	}
	db = openPG(t, c.DSN("postgres")) // the port may be another
	if g, err = sqlgate.NewPostgres(t.Context(), db, sqlgate.Config{Lock: "invoices", Logger: slog.New(slog.DiscardHandler)}); err != nil {
		t.Fatal(err)
	}
	if err := write(33); fence.KindOf(err) != fence.KindStale {
		t.Errorf("after the crash, the older token got %v; want stale", err)
	}
	if err := write(34); err != nil {
		t.Errorf("after the crash, the newer token got %v", err)
	}
	if err := errors.Join(c.End(), c.RunAsStandby()); err != nil {
		t.Fatal(err)
	}
	db = openPG(t, c.DSN("postgres"))
	if _, err := sqlgate.NewPostgres(t.Context(), db, sqlgate.Config{Lock: "invoices"}); !errors.Is(err, sqlgate.ErrCannotFence) || !strings.Contains(err.Error(), "standby") {
		t.Errorf("on a standby New got %v; want ErrCannotFence that says so", err)
	}
	var n int
	if err := db.QueryRow(`SELECT count(*) FROM ledger WHERE value = 'v'`).Scan(&n); err != nil || n != 2 {
		t.Errorf("the ledger has %d of 2 lines, %v", n, err)
	}
}

func TestPostgresAnswerToTheCommitIsLost(t *testing.T) {
	t.Parallel()
	commitReplyIsLost(t, onPostgres)
}
