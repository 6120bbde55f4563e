package gooselock_test

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pressly/goose/v3"
	"github.com/pressly/goose/v3/database"

	"holdfast"
	"holdfast/adaptor/gooselock"
	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

var shop = gooselock.PostgresConfig{Lock: lockName}

func fenced(t *testing.T, h *host, db *sql.DB, c gooselock.PostgresConfig, migrations ...*goose.Migration) *goose.Provider {
	t.Helper()
	return testutil.Must(gooselock.NewPostgresProvider(t.Context(), h.FencedLocker, db, prices, c, goose.WithGoMigrations(migrations...)))(t)
}

func wantPrice(t *testing.T, db *sql.DB, cents int) {
	t.Helper()
	if got := price(t, db); got != cents {
		t.Errorf("the price is %d cents, want %d", got, cents)
	}
}

// toCentsThen is the migration of toCents, which then goes on while it has the row locked.
func toCentsThen(next func(tx *sql.Tx) error) *goose.Migration {
	return goose.NewGoMigration(2, &goose.GoFunc{RunTx: func(ctx context.Context, tx *sql.Tx) error {
		if _, err := tx.ExecContext(ctx, "UPDATE price SET cents = cents * 100"); err != nil {
			return err
		}
		return next(tx)
	}}, nil)
}

func TestProvidersStartTogetherOnAnEmptyDatabase(t *testing.T) {
	s, dsn := newService(t), pgtest.Shared(t).Database(t)
	var hosts sync.WaitGroup
	for range 4 {
		h, db := newHost(t, s, "host"), open(t, "pgx", dsn)
		db.SetMaxOpenConns(2)
		hosts.Go(func() {
			p, err := gooselock.NewPostgresProvider(t.Context(), h.FencedLocker, db, prices, shop, goose.WithGoMigrations(toCents(func() {})))
			if err == nil {
				_, err = p.Up(t.Context())
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	hosts.Wait()
	db := open(t, "pgx", dsn)
	wantPrice(t, db, 500)
	var joined int
	testutil.Check(t, db.QueryRow("SELECT count(*) FROM holdfast.holdfast_join_session").Scan(&joined))
	if held := s.Locks(""); len(held) > 0 || joined > 0 {
		t.Errorf("%q are still held, and %d connections joined", held, joined)
	}
}

func TestProviderGuardsItsTableFirst(t *testing.T) {
	db := open(t, "pgx", pgtest.Shared(t).Database(t))
	testutil.Must(db.Exec("CREATE SCHEMA app"))(t)
	h, config := newHost(t, newService(t), "host"), gooselock.PostgresConfig{Lock: lockName, Table: "app.versions", GateSchema: "user"}
	for _, damage := range []string{"SELECT", "ALTER TABLE app.versions DISABLE TRIGGER ALL"} {
		testutil.Must(db.Exec(damage))(t)
		fenced(t, h, db, config)
		_, err := provider(t, goose.DialectPostgres, db, prices, goose.WithTableName(config.Table)).Up(t.Context())
		if sqlgate.RefusalKind(err) != fence.KindMalformed {
			t.Fatalf("after %s, a migrator without a token got %v", damage, err)
		}
	}

	// A reader, such as a backup, would block a second installation of the guard.
	backup := testutil.Must(db.Begin())(t)
	defer backup.Rollback()
	testutil.Must(backup.Exec("SELECT FROM app.versions"))(t)
	p := fenced(t, h, db, config)
	testutil.Must(p.Up(t.Context()))(t)
	wantPrice(t, db, 5)
	testutil.Must(p.Down(t.Context()))(t)
}

func TestGuardWaitsForAMigratorWithoutAGate(t *testing.T) {
	s, db := newService(t), open(t, "pgx", pgtest.Shared(t).Database(t))
	newer, started := newHost(t, s, "newer"), make(chan error, 1)
	deploy := toCents(func() {
		go func() {
			_, err := gooselock.NewPostgresProvider(t.Context(), newer.FencedLocker, db, prices, shop)
			started <- err
		}()
		testwait.Until(t, "the newer host to queue", func() bool { return s.Lock(lockName).Waiters > 0 })
	})
	l := newLocker(t, newHost(t, s, "older"))
	store := l.Store(testutil.Must(database.NewStore(database.DialectPostgres, goose.DefaultTablename))(t), "")
	older := provider(t, goose.DialectCustom, db, prices, goose.WithLocker(l), goose.WithStore(store), goose.WithGoMigrations(deploy))
	testutil.Must(older.Up(t.Context()))(t)
	testutil.Check(t, <-started)
	wantPrice(t, db, 500)
}

// The paused host does not notice the loss, so only the database can stop it.
func TestProviderFencesAPausedMigrator(t *testing.T) {
	for _, route := range []string{"direct", "pooled"} {
		t.Run(route, func(t *testing.T) {
			s, dsn := newService(t), pgtest.Shared(t).Database(t)
			if route == "pooled" {
				var name string
				testutil.Check(t, open(t, "pgx", dsn).QueryRow("SELECT current_database()").Scan(&name))
				dsn = pgtest.Shared(t).Pooler(t, "transaction")(name)
			}
			db, slow := open(t, "pgx", dsn), newHost(t, s, "slow")
			successor := fenced(t, newHost(t, s, "fast"), db, shop, toCents(func() {}))
			pause := func() {
				slow.paused.Store(true)
				slow.link.Cut()
				defer slow.link.Restore()
				testutil.Check(t, s.Expel(s.Lock(lockName).Holder.Session, "its lease ran out"))
				ctx, cancel := context.WithTimeout(t.Context(), testwait.Timeout)
				defer cancel()
				if _, err := successor.Up(ctx); err != nil {
					t.Error(err)
				}
			}
			migration := toCents(pause)
			if route == "direct" { // even its row lock does not block the successor
				migration = toCentsThen(func(*sql.Tx) error { pause(); return nil })
			}
			_, err := fenced(t, slow, db, shop, migration).Up(t.Context())
			if err == nil || route == "pooled" && sqlgate.RefusalKind(err) != fence.KindStale {
				t.Errorf("the paused host got %v", err)
			}
			wantPrice(t, db, 500)
		})
	}
}

func TestLossEndsTheMigration(t *testing.T) {
	s, db := newService(t), open(t, "pgx", pgtest.Shared(t).Database(t))
	var once sync.Once
	p := fenced(t, newHost(t, s, "host"), db, shop, toCentsThen(func(tx *sql.Tx) (err error) {
		once.Do(func() {
			testutil.Check(t, s.Expel(s.Lock(lockName).Holder.Session, "an operator"))
			if _, err = tx.Exec("SELECT pg_sleep(60)"); err == nil {
				t.Error("the migration went on without its lock")
			}
		})
		return err
	}))
	if _, err := p.Up(t.Context()); !errors.Is(err, gooselock.ErrLockLost) {
		t.Errorf("got %v, want ErrLockLost", err)
	}
	wantPrice(t, db, 5)
	testutil.Must(p.Up(t.Context()))(t)
	wantPrice(t, db, 500)
}

func TestProviderRefusesMistakes(t *testing.T) {
	s, db := newService(t), open(t, "pgx", pgtest.Shared(t).Database(t))
	h := newHost(t, s, "host")
	fenced(t, h, db, shop)
	holder := testutil.Must(newHost(t, s, "holder").Acquire(t.Context(), lockName))(t)
	defer holder.Release(t.Context())
	impatient := []holdfast.AcquireOption{holdfast.WaitAtMost(0)}
	for _, c := range []struct {
		config gooselock.PostgresConfig
		option goose.ProviderOption
		want   string
	}{
		{gooselock.PostgresConfig{}, nil, "lock"},
		{gooselock.PostgresConfig{Lock: "other"}, nil, `guarded by lock "migrations/shop"`},
		{gooselock.PostgresConfig{Lock: lockName, Table: "v (); --"}, nil, "want table or schema.table"},
		{gooselock.PostgresConfig{Lock: lockName, GateSchema: `a"b`}, nil, "Schema"},
		{gooselock.PostgresConfig{Lock: lockName, Table: "second", Acquire: impatient}, nil, holdfast.ErrBusy.Error()},
		{shop, goose.WithDisableVersioning(true), "WithDisableVersioning"},
		{shop, goose.WithTableName("other"), "WithTableName"},
		{shop, goose.WithLocker(newLocker(t, h)), "lock already enabled"},
	} {
		option := c.option
		if option == nil {
			option = goose.WithVerbose(false)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		if _, err := gooselock.NewPostgresProvider(ctx, h.FencedLocker, db, prices, c.config, option); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
		cancel()
	}
	fenced(t, h, db, gooselock.PostgresConfig{Lock: lockName, Acquire: impatient}) // a guarded table needs no lock
}

// Without the store, an outage of one TTL applied a migration twice, and Lock only warned.
func TestLockNeedsTheStore(t *testing.T) {
	s := newService(t)
	l := testutil.Must(gooselock.New(newHost(t, s, "host").FencedLocker, lockName))(t)
	if err := l.Lock(t.Context(), nil); err == nil || !strings.Contains(err.Error(), "goose.WithStore") || s.Lock(lockName).Holder != nil {
		t.Fatalf("got %v", err)
	}
	sqliteStore(t, l)
	testutil.Check(t, l.Lock(t.Context(), nil))
	testutil.Check(t, l.Unlock(t.Context(), nil))
}
