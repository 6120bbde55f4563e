//go:build integration

package compat

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/pglock"
	"holdfast/internal/engine/pgruns"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testwait"
)

// An engineSite is a database of the engine, whose tables belong to postgres.
type engineSite struct {
	t       *testing.T
	db      *sql.DB
	dsn     string
	name    string // also of a role that may take locks
	pooled  bool
	current string
}

func newEngineSite(t *testing.T, dump string) *engineSite {
	s := &engineSite{t: t, dsn: pgtest.Shared(t).Database(t), current: testbin.Holdfast(t)}
	s.db = openDB(t, "pgx", s.dsn)
	check(t, s.db.QueryRow(`SELECT current_database()`).Scan(&s.name))
	must(s.db.Exec(`CREATE ROLE ` + s.name + ` LOGIN`))(t)
	if dump != "" {
		s.restore(dump)
	}
	return s
}

// restore replaces the engine by the manual's recipe.
func (s *engineSite) restore(dump string) {
	script := run(s.t, nil, "pg_restore", "--clean", "--if-exists", "--file", "-", dump)
	grants := fmt.Sprintf(`GRANT USAGE ON SCHEMA holdfast TO %[1]s;
GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO %[1]s;
GRANT UPDATE ON ALL SEQUENCES IN SCHEMA holdfast TO %[1]s`, s.name)
	run(s.t, script, "psql", "--no-psqlrc", "--set", "ON_ERROR_STOP=1", "--single-transaction",
		"-c", "DROP SCHEMA IF EXISTS holdfast CASCADE", "-f", "-", "-c", grants, s.dsn)
}

func (s *engineSite) address(role string) string {
	server := fmt.Sprint("127.0.0.1:", pgtest.Shared(s.t).Port())
	if s.pooled {
		server = pgtest.Shared(s.t).TransactionPooler(s.t, role)
	}
	return fmt.Sprintf("postgres://%s@%s/%s", role, server, s.name)
}

func (s *engineSite) isUsable() bool {
	return must(pgruns.Store{DB: s.db, Schema: "holdfast"}.IsUsable(s.t.Context()))(s.t)
}

func (s *engineSite) connect(address string) (*holdfast.FencedLocker, error) {
	options := holdfast.Options{TTL: time.Hour, OpenTimeout: testwait.Timeout}
	l, err := pglock.Connect(s.t.Context(), address, &pglock.Options{Options: options})
	if err == nil {
		s.t.Cleanup(func() { _ = l.Close(context.Background()) })
	}
	return l, err
}

func (s *engineSite) exec(statements string) {
	s.t.Helper()
	must(s.db.Exec(statements))(s.t)
}

func (s *engineSite) value(query string) (value string) {
	s.t.Helper()
	check(s.t, s.db.QueryRow(query).Scan(&value))
	return value
}

// expect runs this tree's command as the owner.
func (s *engineSite) expect(args string, code int, pattern string) (output string) {
	s.t.Helper()
	return expectOnEngine(s.t, s.current, s.dsn, args, code, pattern)
}

// awaitWait returns when a statement in the database waits for a lock of a kind.
func (s *engineSite) awaitWait(kind string) {
	testwait.Until(s.t, "a wait for a lock", func() bool {
		return s.value(`SELECT count(*) > 0 FROM pg_stat_activity
WHERE datname = current_database() AND wait_event = '`+kind+`'`) == "true"
	})
}

// newCurrentSite has this tree's engine.
func newCurrentSite(t *testing.T) *engineSite {
	s := newEngineSite(t, "")
	installEngine(t, s.current, s.dsn, "--job-role", s.name)
	return s
}

// recordedEngines returns the paths of all the releases' dumps of the engine.
func recordedEngines(t *testing.T) []string {
	return must(filepath.Glob("testdata/*/pglock*.pgdump"))(t)
}

// wantRefusal checks that the command and the Go client refuse the engine, and name the remedy.
func (s *engineSite) wantRefusal(address, cause string) {
	s.t.Helper()
	refusal := regexp.MustCompile(cause + ".*run: holdfast engine install")
	expectOnEngine(s.t, s.current, address, "run new -- true", 64, refusal.String())
	if _, err := s.connect(address); err == nil || !refusal.MatchString(err.Error()) {
		s.t.Errorf("the locker: %v", err)
	}
}

func runKey(t *testing.T, l *holdfast.FencedLocker, key string) error {
	work := func(context.Context, *holdfast.Grant) error { return nil }
	return l.Run(t.Context(), "new", work, pglock.OnceFor(key, nil), holdfast.WaitAtMost(testwait.Timeout))
}

func TestALockerChecksTheSQLForEachSession(t *testing.T) {
	for name, damage := range map[string]string{"older": pgtest.LowerRevision, "partial": pgtest.DamageEngine} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newCurrentSite(t)
			owner := must(s.connect(s.address("postgres")))(t)
			unused := must(s.connect(s.address(s.name)))(t)
			check(t, runKey(t, owner, "before"))
			s.exec(`DELETE FROM holdfast.holdfast_session; ` + damage) // as a restore does
			err := runKey(t, unused, "refused")
			if !errors.Is(err, holdfast.ErrDenied) || !strings.Contains(err.Error(), "holdfast engine install") {
				t.Errorf("the job role's locker: %v", err)
			}
			check(t, runKey(t, owner, "after"))
			if !s.isUsable() {
				t.Error("the owner's locker has left the SQL as it was")
			}
			check(t, runKey(t, unused, "refused"))
		})
	}
}

// A locker that has already run must not migrate the engine of an older dump either.
func TestALockerRefusesARestoredOldEngine(t *testing.T) {
	t.Parallel()
	s := newCurrentSite(t)
	locker := must(s.connect(s.address("postgres")))(t)
	check(t, runKey(t, locker, "before"))
	s.restore(lastOldEngine.path("pglock.pgdump"))
	wantUnchanged(t, s.dsn, func() {
		if err := runKey(t, locker, "after"); err == nil || !strings.Contains(err.Error(), "holdfast engine install") {
			t.Errorf("got %v", err)
		}
	})
	migrate(t, s.dsn)
	check(t, runKey(t, locker, "after"))
}

// A session that opens during a restore must judge the restored SQL, and not what it replaces.
func TestASessionThatWaitsForARestoreChecksItsSQL(t *testing.T) {
	s := newCurrentSite(t)
	locker := must(s.connect(s.address("postgres")))(t)
	restore := must(s.db.Begin())(t)
	defer restore.Rollback()
	must(restore.Exec(`LOCK TABLE holdfast.holdfast_session; ` + pgtest.DamageEngine))(t)
	done := make(chan error, 1)
	go func() { done <- runKey(t, locker, "k") }()
	s.awaitWait("relation")
	check(t, restore.Commit())
	check(t, <-done)
	if !s.isUsable() {
		t.Error("the session has opened on a partial schema")
	}
}

func TestClientsStartAtOnce(t *testing.T) {
	for name, prepare := range map[string]func(s *engineSite){
		"empty": func(*engineSite) {},
		"partial": func(s *engineSite) {
			installEngine(t, s.current, s.dsn)
			s.exec(pgtest.DamageEngine)
			s.pooled = true
		},
		"old and unused": func(s *engineSite) { installEngine(t, lastOldEngine.binary(t), s.dsn) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newEngineSite(t, "")
			prepare(s)
			address := s.address("postgres")
			inside := filepath.Join(t.TempDir(), "inside")
			var clients sync.WaitGroup
			for i := range 18 {
				flags := []string{"", "--once-for", "--max-hold 1h --once-for"}[i%3]
				if flags != "" {
					flags += fmt.Sprint(" k", i)
				}
				args := append(strings.Fields("run shared --wait 5m --ttl 2m "+flags), "--engine", address, "--", "sh", "-c", `mkdir "$0" && rmdir "$0"`, inside)
				clients.Go(func() {
					if out, err := exec.CommandContext(t.Context(), s.current, args...).CombinedOutput(); err != nil {
						t.Errorf("client %d: %v: %s", i, err, out)
					}
				})
			}
			clients.Wait()
			if !s.isUsable() {
				t.Error("the engine is not usable")
			}
		})
	}
}

// The printed SQL blocked all renewals from its own end until the migration's commit.
func TestAHolderOutlastsAMigration(t *testing.T) {
	t.Parallel()
	s := newCurrentSite(t)
	s.pooled = true
	address := s.address("postgres")
	pooled := openDB(t, "pgx", address+"?default_query_exec_mode=simple_protocol")
	must(pooled.Exec(`SELECT holdfast.holdfast_open(7, 'holder', 3600000, 'channel', '', '');
SELECT holdfast.holdfast_acquire('holder', 0, 1, 'kept', true)`))(t)
	s.exec(pgtest.LowerRevision)
	migration := must(s.db.Begin())(t)
	defer migration.Rollback()
	must(migration.Exec(string(run(t, nil, s.current, "engine", "install", "--print", "--job-role", s.name))))(t)

	var waiters sync.WaitGroup
	for range 25 { // more than the pooler has connections
		waiters.Go(func() {
			if _, err := s.connect(address); err != nil {
				t.Error(err)
			}
		})
	}
	defer waiters.Wait()
	// This wait also gives the waiters time to fill the pooler.
	expectOnEngine(t, s.current, address, "run new --wait 10s -- true", 69, "perhaps a migration")
	var renewed string
	check(t, pooled.QueryRow(`SELECT holdfast.holdfast_keepalive('holder')->'held'->0->>'grant'`).Scan(&renewed))
	wantText(t, renewed, "0.1")
	check(t, migration.Commit())
	s.expect("run kept --no-wait -- true", 75, "")
}
