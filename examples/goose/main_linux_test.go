//go:build integration

package main

import (
	"context"
	"database/sql"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pressly/goose/v3"

	"holdfast/adaptor/gooselock"
	"holdfast/engine/cluster"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/exampletest"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

var withoutStore = flag.Bool("without-store", false, "run the control in place of the example")

func TestMain(m *testing.M) {
	exampletest.RunIfChild(func() {
		flag.Parse()
		if !*withoutStore {
			main()
			return
		}
		for err := migrateWithoutStore(); err != nil; err = migrateWithoutStore() {
			slog.Error("migration failed", "error", err)
			<-time.After(time.Second)
		}
	})
	testutil.RunInParallel(5) // the tests mostly wait
	os.Exit(m.Run())
}

// migrateWithoutStore is the control, which gives goose only the lock.
func migrateWithoutStore() error {
	ctx := context.Background()
	db, err := sql.Open("pgx", *dsn)
	if err != nil {
		return err
	}
	defer db.Close()
	client, err := cluster.DialEnv(ctx, &cluster.Options{TTL: *ttl, Logger: slog.Default()})
	if err != nil {
		return err
	}
	defer client.Close(ctx)
	locker, err := gooselock.New(client.Locker(), "migrations/shop")
	if err != nil {
		return err
	}
	locker.Store(nil, "") // Lock would otherwise refuse
	provider, err := goose.NewProvider(goose.DialectPostgres, db, os.DirFS(*dir), goose.WithLocker(locker))
	if err == nil {
		_, err = provider.Up(ctx)
	}
	return err
}

// A shop has its own database and lock service, and a copy of the example's migrations.
type shop struct {
	*testing.T
	postgres *pgtest.Cluster
	db       *sql.DB
	server   *exampletest.Server
	dir      string
}

func newShop(t *testing.T) *shop {
	t.Parallel()
	s := &shop{T: t, postgres: testutil.Must(pgtest.Start())(t), server: exampletest.StartServer(t), dir: t.TempDir()}
	t.Cleanup(func() { testutil.Check(t, s.postgres.Stop()) })
	s.db = testutil.OpenDB(t, "pgx", s.postgres.DSN("postgres"))
	s.db.SetMaxIdleConns(0) // none survives an outage
	testutil.Check(t, os.CopyFS(s.dir, os.DirFS("migrations")))
	return s
}

func (s *shop) start(args ...string) *proc.Program {
	return s.server.StartClient(s.T, append([]string{"--dsn", s.postgres.DSN("postgres"), "--dir", s.dir, "--ttl=5s"}, args...)...)
}

func (s *shop) write(name, statements string) {
	testutil.Check(s, os.WriteFile(filepath.Join(s.dir, name), []byte("-- +goose Up\n"+statements), 0o600))
}

func (s *shop) exec(statements string) { testutil.Must(s.db.Exec(statements))(s) }

func (s *shop) number(query string) (n int) {
	testutil.Check(s, s.db.QueryRow(query).Scan(&n))
	return n
}

// session returns the process ID of a session that is running the statement, or 0.
func (s *shop) session(statement string) int {
	return s.number(`SELECT coalesce(max(pid), 0) FROM pg_stat_activity WHERE state = 'active' AND query LIKE '` + statement + `%'`)
}

// beginMigration starts a copy whose second migration changes the price, and then waits for
// [shop.finish]. It returns the copy and its session.
func (s *shop) beginMigration(args ...string) (p *proc.Program, session int) {
	s.exec(`CREATE TABLE finish (); CREATE FUNCTION await_finish() RETURNS void LANGUAGE plpgsql AS $$
		BEGIN WHILE NOT EXISTS (SELECT FROM finish) LOOP PERFORM pg_sleep(0.05); END LOOP; END $$`)
	s.write("2_cents.sql", "UPDATE price SET amount = amount * 100;\nSELECT await_finish();")
	p = s.start(args...)
	testutil.Check(s, p.Await("the migration", func() bool {
		session = s.session("SELECT await_finish")
		return session != 0
	}))
	return p, session
}

// finish lets the migration end, waits until the copies have succeeded, and checks the price.
func (s *shop) finish(price int, copies ...*proc.Program) {
	s.exec(`CREATE TABLE IF NOT EXISTS finish (); INSERT INTO finish DEFAULT VALUES`)
	for _, p := range copies {
		testutil.Check(s, p.Process().WaitOrKill(2*testwait.Timeout))
	}
	if got := s.number(`SELECT sum(amount) FROM price`); got != price {
		s.Errorf("the price is %d, want %d", got, price)
	}
}

// expectFailure waits until the copy has exited with an error that names the cause.
func (s *shop) expectFailure(p *proc.Program, cause string) {
	s.Helper()
	testwait.Until(s, "the exit after "+cause, func() bool { return !p.Running() })
	if p.Process().Wait() == nil || !strings.Contains(p.Output(), cause) {
		s.Errorf("the program did not fail with %q", cause)
	}
}

// outageOfTheLockService lasts until the holder has lost its lock and the waiter has failed.
func (s *shop) outageOfTheLockService(holder, waiter *proc.Program) {
	awaitHolder, awaitWaiter := exampletest.WatchLogs(s, holder), exampletest.WatchLogs(s, waiter)
	s.server.Kill()
	awaitHolder("lock lost")
	awaitWaiter("migration failed")
	s.server.Resume(s)
}

// Each fault hits a holder in the middle of its migration, and returns the copies that are left.
var faults = map[string]func(s *shop, holder, waiter *proc.Program) []*proc.Program{
	"a rolling deploy": func(s *shop, holder, waiter *proc.Program) []*proc.Program {
		await := exampletest.WatchLogs(s, holder)
		var next []*proc.Program
		for _, old := range []*proc.Program{waiter, holder} {
			next = append(next, s.start())
			testutil.Check(s, old.StopWith(syscall.SIGTERM))
		}
		await("migration failed")
		return next
	},
	"a crash": func(_ *shop, holder, waiter *proc.Program) []*proc.Program {
		holder.Kill()
		return []*proc.Program{waiter}
	},
	"a pause": func(s *shop, holder, waiter *proc.Program) []*proc.Program {
		testutil.Check(s, holder.Process().Pause(s.Context()))
		return []*proc.Program{waiter}
	},
	"an outage of the database": func(s *shop, holder, waiter *proc.Program) []*proc.Program {
		awaitHolder, awaitWaiter := exampletest.WatchLogs(s, holder), exampletest.WatchLogs(s, waiter)
		testutil.Check(s, s.postgres.End())
		awaitHolder("migration failed")
		awaitWaiter("migration failed")
		s.expectFailure(holder, "partial migration error")
		<-time.After(10 * time.Second) // two TTLs
		testutil.Check(s, s.postgres.Run())
		return []*proc.Program{waiter}
	},
	"an outage of the lock service": func(s *shop, holder, waiter *proc.Program) []*proc.Program {
		await := exampletest.WatchLogs(s, holder)
		s.outageOfTheLockService(holder, waiter)
		await("the lock was lost while migrating")
		return []*proc.Program{holder, waiter}
	},
}

func TestMigrationIsAppliedOnce(t *testing.T) {
	t.Parallel()
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			s := newShop(t)
			holder, first := s.beginMigration()
			left := fault(s, holder, s.start())
			exampletest.AwaitResumed(t, name, func() bool {
				session := s.session("SELECT await_finish")
				return session != 0 && session != first
			})
			s.finish(500, left...)
		})
	}
}

// goose does not learn that the lock is lost, so both copies commit the migration.
func TestWithoutStoreAnOutageAppliesItTwice(t *testing.T) {
	s := newShop(t)
	holder, _ := s.beginMigration("--without-store")
	waiter := s.start("--without-store")
	s.outageOfTheLockService(holder, waiter)
	testwait.Until(t, "the second UPDATE", func() bool { return s.session("UPDATE price") != 0 })
	s.finish(50_000, holder, waiter)
}

func TestBacklogOnAnEmptyDatabase(t *testing.T) {
	s := newShop(t)
	const backlog = 200
	for i := range backlog {
		s.write(fmt.Sprint(3+i, "_raise.sql"), "UPDATE price SET amount = amount + 1;")
	}
	s.finish(500+backlog, s.start(), s.start(), s.start(), s.start())
}

func TestMistakesAreNotRetried(t *testing.T) {
	s := newShop(t)
	s.write("3_broken.sql", "CREATE NONSENSE;")
	for flag, cause := range map[string]string{
		"--ttl=1m": "syntax error", "--ttl=1ms": "TTL", "--dir=" + t.TempDir(): "no migrations", "--dsn=postgres://:x": "cannot parse",
		"--dsn=" + s.postgres.DSN("missing"): "does not exist",
	} {
		s.expectFailure(s.start(flag), cause)
	}
	s.write("3_broken.sql", "-- +goose StatementBegin\nSELECT 1;")
	s.expectFailure(s.start(), "failed to prepare migration")
}

// The program used to retry every error that it did not know as a mistake.
func TestFailedMigrationIsAppliedOncePerStart(t *testing.T) {
	s := newShop(t)
	price := 500
	for cause, failure := range map[string]string{
		"P0001": "DO 'BEGIN RAISE ''no''; END';",
		"40001": "DO 'BEGIN RAISE serialization_failure; END';",
		"57014": "SET statement_timeout = 100;\nSELECT pg_sleep(600);",
		"57P01": "SELECT pg_terminate_backend(pg_backend_pid()), pg_sleep(600);",
	} {
		s.write("3_double.sql", "-- +goose NO TRANSACTION\nUPDATE price SET amount = amount * 2;\n"+failure)
		s.expectFailure(s.start("--ttl=1m"), cause)
		price *= 2
		s.finish(price)
	}
}

func TestReplicasWaitForTheirServices(t *testing.T) {
	s := newShop(t)
	testutil.Check(t, s.postgres.End())
	s.server.Kill()
	copies := []*proc.Program{s.start(), s.start(), s.start()}
	awaitInAll := func(text string) {
		for _, p := range copies {
			testutil.Check(t, p.Await(text, func() bool { return strings.Contains(p.Output(), text) }))
		}
	}
	awaitInAll("migration failed")
	s.server.Resume(t)
	awaitInAll("failed to connect")
	testutil.Check(t, s.postgres.Run())
	s.finish(500, copies...)
}

func TestMigrationMustResetItsRole(t *testing.T) {
	s := newShop(t)
	s.finish(500, s.start())
	s.exec(`CREATE ROLE pricing; GRANT ALL ON price, goose_db_version TO pricing`)
	const raise = "SET LOCAL ROLE pricing;\nUPDATE price SET amount = amount + 1;\n"
	s.write("3_raise.sql", raise)
	s.expectFailure(s.start(), "permission denied")
	s.write("3_raise.sql", raise+"RESET ROLE;")
	s.finish(501, s.start())
}
