package gooselock_test

import (
	"context"
	"database/sql"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib" // the driver "pgx"
	"github.com/pressly/goose/v3"
	"github.com/pressly/goose/v3/database"

	"holdfast"
	"holdfast/adaptor/gooselock"
	"holdfast/engine/memlock"
	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/drivertest"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

func TestMain(m *testing.M) { os.Exit(pgtest.Main(m)) }

const lockName = "migrations/shop"

// A host is one place that migrates, with a clock that can be stopped, and a line
// to the lock service that can be cut: as if it were paused.
type host struct {
	*holdfast.FencedLocker
	link   drivertest.FencedLink
	paused atomic.Bool
}

func newHost(t *testing.T, s *memlock.Service, label string) *host {
	t.Helper()
	h := &host{link: drivertest.NewFencedLink(s.Driver())}
	start, shown := time.Now(), atomic.Int64{}
	l, err := holdfast.NewFencedLocker(h.link, &holdfast.Options{Label: label, KeepaliveInterval: 100 * time.Millisecond, CallTimeout: 2 * time.Second, Clock: func() time.Duration {
		if !h.paused.Load() {
			shown.Store(int64(time.Since(start)))
		}
		return time.Duration(shown.Load())
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { lockertest.Close(l) })
	h.FencedLocker = l
	return h
}

func newService(t *testing.T) *memlock.Service {
	s := memlock.New(nil)
	t.Cleanup(s.Close)
	return s
}

var open = testutil.OpenDB

func newLocker(t *testing.T, h *host, opts ...holdfast.AcquireOption) *gooselock.Locker {
	t.Helper()
	l, err := gooselock.New(h.FencedLocker, lockName, opts...)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

var prices = fstest.MapFS{"1_price.sql": {Data: []byte("-- +goose Up\nCREATE TABLE price (cents int);\nINSERT INTO price VALUES (5);")}}

// toCents is a migration that must not be made twice.
func toCents(first func()) *goose.Migration {
	return goose.NewGoMigration(2, &goose.GoFunc{RunTx: func(ctx context.Context, tx *sql.Tx) error {
		first()
		_, err := tx.ExecContext(ctx, "UPDATE price SET cents = cents * 100")
		return err
	}}, nil)
}

func provider(t *testing.T, d goose.Dialect, db *sql.DB, files fs.FS, opts ...goose.ProviderOption) *goose.Provider {
	t.Helper()
	p, err := goose.NewProvider(d, db, files, append(opts, goose.WithDisableGlobalRegistry(true))...)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func sqliteStore(t *testing.T, l *gooselock.Locker) goose.ProviderOption {
	return goose.WithStore(l.Store(testutil.Must(database.NewStore(database.DialectSQLite3, goose.DefaultTablename))(t), ""))
}

func price(t *testing.T, db *sql.DB) (cents int) {
	t.Helper()
	if err := db.QueryRow("SELECT cents FROM price").Scan(&cents); err != nil {
		t.Fatal(err)
	}
	return cents
}

func TestOneHostMigrates(t *testing.T) {
	s := newService(t)
	// goose reads the version table before it takes the lock, perhaps while another host commits.
	file := "file:" + filepath.Join(t.TempDir(), "shop.db") + "?_pragma=busy_timeout(20000)"
	const hosts = 4
	made, failed := make(chan int, hosts), make(chan error, hosts)
	for range hosts {
		locker := newLocker(t, newHost(t, s, "host"))
		p := provider(t, goose.DialectCustom, open(t, "sqlite", file), prices, goose.WithLocker(locker), sqliteStore(t, locker), goose.WithGoMigrations(toCents(func() {})))
		go func() {
			results, err := p.Up(t.Context())
			made <- len(results)
			failed <- err
		}()
	}
	total := 0
	for range hosts {
		total += <-made
		if err := <-failed; err != nil {
			t.Error(err)
		}
	}
	if cents := price(t, open(t, "sqlite", file)); total != 2 || cents != 500 {
		t.Errorf("%d migrations were made, and the price is %d cents: want 2 and 500", total, cents)
	}
	if held := s.Locks(""); len(held) > 0 {
		t.Errorf("still held: %q", held)
	}
}

const carry = "SELECT holdfast.holdfast_carry($1)"

// guard has the database refuse versions recorded by old holders of the lock.
func guard(t *testing.T, db *sql.DB) holdfast.AcquireOption {
	t.Helper()
	config := sqlgate.Config{Lock: lockName}
	if err := sqlgate.GuardTable(t.Context(), db, config, goose.DefaultTablename); err != nil {
		t.Fatal(err)
	}
	gate, err := sqlgate.NewPostgres(t.Context(), db, config)
	if err != nil {
		t.Fatal(err)
	}
	return holdfast.Arm(gate)
}

// TestPausedMigrator pauses one host within a migration until another one has
// made it. Then it wakes up, and knows nothing.
func TestPausedMigrator(t *testing.T) {
	for name, c := range map[string]struct {
		carry string
		cents int
	}{
		"with a gate":    {carry, 500},
		"without a gate": {"", 50_000}, // the lock alone does not stop it
	} {
		t.Run(name, func(t *testing.T) {
			s := newService(t)
			db := open(t, "pgx", pgtest.Shared(t).Database(t))
			if _, err := provider(t, goose.DialectPostgres, db, prices).Up(t.Context()); err != nil {
				t.Fatal(err)
			}
			var opts []holdfast.AcquireOption
			if c.carry != "" {
				opts = append(opts, guard(t, db))
			}
			migrate := func(h *host, first func()) error {
				inner, err := database.NewStore(database.DialectPostgres, goose.DefaultTablename)
				if err != nil {
					t.Fatal(err)
				}
				l := newLocker(t, h, opts...)
				_, err = provider(t, goose.DialectCustom, db, prices, goose.WithStore(l.Store(inner, c.carry)), goose.WithLocker(l), goose.WithGoMigrations(toCents(first))).Up(t.Context())
				return err
			}
			slow, fast := newHost(t, s, "slow"), newHost(t, s, "fast")
			err := migrate(slow, func() {
				slow.paused.Store(true)
				slow.link.Cut()
				if err := s.Expel(s.Lock(lockName).Holder.Session, "its lease ran out"); err != nil {
					t.Error(err)
				}
				if err := migrate(fast, func() {}); err != nil {
					t.Error(err)
				}
				slow.link.Restore() // for the unlock; its clock still stands
			})
			if c.carry != "" && sqlgate.RefusalKind(err) != fence.KindStale {
				t.Errorf("the paused host was not refused as stale: %v", err)
			}
			if got := price(t, db); got != c.cents {
				t.Errorf("the price is %d cents: want %d", got, c.cents)
			}
		})
	}
}

// TestWithoutTransaction makes and undoes migrations that run outside of
// transactions, with a gate that wants a token in each.
//
// goose then passes a bare connection, so the store must carry the token and write
// the version in a transaction of its own.
func TestWithoutTransaction(t *testing.T) {
	db := open(t, "pgx", pgtest.Shared(t).Database(t))
	if _, err := provider(t, goose.DialectPostgres, db, prices).Up(t.Context()); err != nil {
		t.Fatal(err)
	}
	l := newLocker(t, newHost(t, newService(t), "host"), guard(t, db))
	inner, err := database.NewStore(database.DialectPostgres, goose.DefaultTablename)
	if err != nil {
		t.Fatal(err)
	}
	files := fstest.MapFS{
		"1_price.sql": prices["1_price.sql"],
		"2_index.sql": {Data: []byte("-- +goose NO TRANSACTION\n-- +goose Up\nCREATE INDEX CONCURRENTLY cents ON price (cents);\n-- +goose Down\nDROP INDEX CONCURRENTLY cents;")},
	}
	nothing := &goose.GoFunc{RunDB: func(context.Context, *sql.DB) error { return nil }}
	p := provider(t, goose.DialectCustom, db, files, goose.WithStore(l.Store(inner, carry)), goose.WithLocker(l), goose.WithGoMigrations(goose.NewGoMigration(3, nothing, nothing)))
	for range 2 {
		if made, err := p.Up(t.Context()); err != nil || len(made) != 2 {
			t.Fatalf("%d migrations were made: %v", len(made), err)
		}
		if undone, err := p.DownTo(t.Context(), 1); err != nil || len(undone) != 2 {
			t.Fatalf("%d migrations were undone: %v", len(undone), err)
		}
	}
}

// TestLossIsTold has a host lose its lock, and notice, within a migration.
func TestLossIsTold(t *testing.T) {
	s := newService(t)
	h := newHost(t, s, "host")
	db := open(t, "sqlite", "file:"+filepath.Join(t.TempDir(), "shop.db"))
	inner, err := database.NewStore(database.DialectSQLite3, goose.DefaultTablename)
	if err != nil {
		t.Fatal(err)
	}
	l := newLocker(t, h)
	lose := toCents(func() {
		if err := s.Expel(s.Lock(lockName).Holder.Session, "an operator"); err != nil {
			t.Error(err)
		}
		for end := time.Now().Add(time.Minute); h.Stats().Losses == 0 && time.Now().Before(end); {
			<-time.After(time.Millisecond)
		}
	})
	_, err = provider(t, goose.DialectCustom, db, prices, goose.WithStore(l.Store(inner, "")), goose.WithLocker(l), goose.WithGoMigrations(lose)).Up(t.Context())
	if !errors.Is(err, gooselock.ErrLockLost) || !errors.Is(err, holdfast.ErrLost) {
		t.Errorf("a migration that lost its lock: %v", err)
	}
	if cents := price(t, db); cents != 5 {
		t.Errorf("the price is %d cents: want 5, since the migration was undone", cents)
	}
	if err := l.Unlock(t.Context(), db); !errors.Is(err, gooselock.ErrNotLocked) {
		t.Errorf("unlocked again: %v", err)
	}
}

// In an outage the release fails too, and its error used to hide the loss.
func TestLossIsToldInAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link, began := drivertest.NewFencedLink(newService(t).Driver()), time.Now()
		locker := testutil.Must(holdfast.NewFencedLocker(link, &holdfast.Options{Clock: func() time.Duration { return time.Since(began) }}))(t)
		defer locker.Close(t.Context())
		l := testutil.Must(gooselock.New(locker, lockName))(t)
		sqliteStore(t, l)
		testutil.Check(t, l.Lock(t.Context(), nil))
		link.Cut()
		for locker.Stats().Losses == 0 {
			<-time.After(10 * time.Millisecond)
		}
		if err := l.Unlock(t.Context(), nil); !errors.Is(err, gooselock.ErrLockLost) || !errors.Is(err, holdfast.ErrReleasePending) {
			t.Errorf("got %v, want the loss and the pending release", err)
		}
	})
}

// Close freed the lock at once, and the next migrator started beside this one.
func TestCloseKeepsTheLockOfAMigration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newService(t)
		closing, other := newHost(t, s, "closing"), newHost(t, s, "other")
		l := newLocker(t, closing)
		sqliteStore(t, l)
		testutil.Check(t, l.Lock(t.Context(), nil))
		testutil.Check(t, closing.Close(t.Context()))
		<-time.After(time.Minute)
		if _, err := other.TryAcquire(t.Context(), lockName); !errors.Is(err, holdfast.ErrBusy) {
			t.Errorf("a try during the migration: %v", err)
		}
		if err := l.Unlock(t.Context(), nil); !errors.Is(err, gooselock.ErrLockLost) {
			t.Errorf("the unlock: %v", err)
		}
		testutil.Must(other.TryAcquire(t.Context(), lockName, holdfast.UntilClose()))(t)
	})
}

func TestNothingStaysHeld(t *testing.T) {
	s := newService(t)
	db := open(t, "sqlite", "file:"+filepath.Join(t.TempDir(), "shop.db"))
	broken := fstest.MapFS{"1_broken.sql": {Data: []byte("-- +goose Up\nCREATE NONSENSE;")}}
	l := newLocker(t, newHost(t, s, "host"))
	if _, err := provider(t, goose.DialectCustom, db, broken, goose.WithLocker(l), sqliteStore(t, l)).Up(t.Context()); err == nil {
		t.Error("a broken migration, and no error")
	}
	one, other := newLocker(t, newHost(t, s, "one")), newLocker(t, newHost(t, s, "other"))
	sqliteStore(t, one)
	if err := one.Lock(t.Context(), db); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if _, err := provider(t, goose.DialectCustom, db, prices, goose.WithLocker(other), sqliteStore(t, other)).Up(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("who waits too long: %v", err)
	}
	if err := one.Unlock(t.Context(), db); err != nil {
		t.Error(err)
	}
	if held := s.Locks(""); len(held) > 0 {
		t.Errorf("still held: %q", held)
	}
}
