//go:build integration

package compat

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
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
	grants := fmt.Sprintf("GRANT USAGE ON SCHEMA holdfast TO %[1]s; GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO %[1]s", s.name)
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

func (s *engineSite) isSafe() bool {
	return must(pgruns.Store{DB: s.db, Schema: "holdfast"}.IsSafe(s.t.Context()))(s.t)
}

func (s *engineSite) connect(address string) (*holdfast.FencedLocker, error) {
	options := holdfast.Options{TTL: time.Hour, OpenTimeout: testwait.Timeout}
	l, err := pglock.Connect(s.t.Context(), address, &pglock.Options{Options: options})
	if err == nil {
		s.t.Cleanup(func() { _ = l.Close(context.Background()) })
	}
	return l, err
}

// hold takes a lock through the engine's functions, because every supported client would first upgrade them.
// renew checks that a renewal reports the grant. finish also checks that the lock excludes a client.
func (s *engineSite) hold(address string) (renew, finish func()) {
	query := func(statement string) string {
		return string(run(s.t, nil, "psql", "--no-psqlrc", "-Atc", statement, address))
	}
	query(`SELECT holdfast.holdfast_lock_open('holder', 3600000, 'channel', '', '');
SELECT holdfast.holdfast_lock_acquire('holder', 0, 1, 'kept', true)`)
	renew = func() {
		wantText(s.t, query(`SELECT holdfast.holdfast_lock_keepalive('holder')->'held'->0->>'grant'`), "0.1\n")
	}
	return renew, func() {
		expectOnEngine(s.t, s.current, s.dsn, "run kept --no-wait -- true", 75, "")
		renew()
	}
}

// recordedEngines returns the paths of all the releases' dumps of the engine.
func recordedEngines(t *testing.T) []string {
	return must(filepath.Glob("testdata/*/pglock*.pgdump"))(t)
}

// withSafeEngine is the first release whose SQL has [pgruns.SafeRevision].
const withSafeEngine = withPermits

// wantRefusal checks that the command and the Go client refuse the SQL, and name the remedy.
func (s *engineSite) wantRefusal(address string) {
	const remedy = "holdfast engine install"
	refusal := "role " + s.name + " cannot install it.*as postgres, run: " + remedy
	expectOnEngine(s.t, s.current, address, "run new -- true", 1, refusal)
	if _, err := s.connect(address); !errors.Is(err, holdfast.ErrDenied) || !strings.Contains(err.Error(), remedy) {
		s.t.Errorf("the job role's locker: %v", err)
	}
}

// On the SQL of 0.12.0, two commands ran under one lock, and clients used that SQL in silence.
func TestClientsUpgradeOrRefuseEveryRecordedEngine(t *testing.T) {
	for i, dump := range recordedEngines(t) {
		t.Run(strings.ReplaceAll(strings.TrimPrefix(dump, "testdata/"), "/", "-"), func(t *testing.T) {
			t.Parallel()
			s := newEngineSite(t, dump)
			s.pooled = i%2 == 1
			owner, jobRole := s.address("postgres"), s.address(s.name)
			_, finish := s.hold(owner)
			defer finish()
			wantSafe := release(filepath.Base(filepath.Dir(dump))).has(withSafeEngine)
			if s.isSafe() != wantSafe {
				t.Fatalf("the dump is safe: %t, want %t", !wantSafe, wantSafe)
			}
			if wantSafe {
				expectOnEngine(t, s.current, jobRole, "run new --wait 5m -- true", 0, "^$")
			} else {
				s.wantRefusal(jobRole)
			}
			if i%4 < 2 {
				expectOnEngine(t, s.current, owner, "run new --wait 5m -- true", 0, "^$")
			} else {
				must(s.connect(owner))(t)
			}
			if !s.isSafe() {
				t.Error("the owner's client has left the SQL as it was")
			}
			expectOnEngine(t, s.current, jobRole, "run new --once-for k --max-hold 1h --wait 5m -- true", 0, "^$")
		})
	}
}

func TestALockerChecksTheSQLForEachSession(t *testing.T) {
	for name, dump := range map[string]string{"older": "testdata/005628b4/pglock-jobs.pgdump", "partial": "testdata/974a51a5/pglock.pgdump"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newEngineSite(t, engineRevisionFile(pgruns.SafeRevision))
			owner, unused := must(s.connect(s.address("postgres")))(t), must(s.connect(s.address(s.name)))(t)
			work := func(l *holdfast.FencedLocker, key string) error {
				return l.Run(t.Context(), "new", func(context.Context, *holdfast.Grant) error { return nil }, pglock.OnceFor(key, nil))
			}
			check(t, work(owner, "before"))
			s.restore(dump)
			if err := work(unused, "refused"); !errors.Is(err, holdfast.ErrDenied) || !strings.Contains(err.Error(), "holdfast engine install") {
				t.Errorf("the job role's locker: %v", err)
			}
			check(t, work(owner, "after"))
			if !s.isSafe() {
				t.Error("the owner's locker has left the SQL as it was")
			}
			check(t, work(unused, "refused"))
		})
	}
}

// A session that opens during a restore must judge the restored SQL, and not what it replaces.
func TestASessionThatWaitsForARestoreChecksItsSQL(t *testing.T) {
	s := newEngineSite(t, engineRevisionFile(pgruns.SafeRevision))
	locker := must(s.connect(s.address("postgres")))(t)
	restore := must(s.db.Begin())(t)
	defer restore.Rollback()
	must(restore.Exec(`LOCK TABLE holdfast.holdfast_lock_session; DROP TABLE holdfast.holdfast_job CASCADE`))(t)
	done := make(chan error, 1)
	go func() {
		done <- locker.Run(t.Context(), "new", func(context.Context, *holdfast.Grant) error { return nil }, holdfast.WaitAtMost(testwait.Timeout))
	}()
	testwait.Until(t, "a blocked session", func() (blocked bool) {
		const waits = `SELECT count(*) > 0 FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'relation'`
		return s.db.QueryRow(waits).Scan(&blocked) == nil && blocked
	})
	check(t, restore.Commit())
	check(t, <-done)
	if !s.isSafe() {
		t.Error("the session has opened on a partial schema")
	}
}

func TestClientsOfBothReleasesStartAtOnce(t *testing.T) {
	for name, dump := range map[string]string{"empty": "", "partial": "testdata/974a51a5/pglock.pgdump", "older": "testdata/005628b4/pglock-jobs.pgdump"} {
		t.Run(name, func(t *testing.T) {
			s := newEngineSite(t, dump)
			s.pooled = name == "partial"
			address, binaries := s.address("postgres"), []string{s.current, lastRelease().binary(t)}
			inside := filepath.Join(t.TempDir(), "inside")
			var clients sync.WaitGroup
			for i := range 18 {
				flags := []string{"", "--once-for", "--max-hold 1h --once-for"}[i%3]
				if flags != "" {
					flags += fmt.Sprint(" k", i)
				}
				args := append(strings.Fields("run shared --wait 5m --ttl 2m "+flags), "--engine", address, "--", "sh", "-c", `mkdir "$0" && rmdir "$0"`, inside)
				clients.Go(func() {
					if out, err := exec.CommandContext(t.Context(), binaries[i%2], args...).CombinedOutput(); err != nil {
						t.Errorf("client %d: %v: %s", i, err, out)
					}
				})
			}
			clients.Wait()
			if !s.isSafe() {
				t.Error("the engine is not safe")
			}
		})
	}
}

// The printed SQL blocked all renewals from its own end until the migration's commit.
func TestAHolderOutlastsAMigration(t *testing.T) {
	t.Parallel()
	s := newEngineSite(t, engineRevisionFile(pgruns.SafeRevision-1))
	s.pooled = true
	address := s.address("postgres")
	renew, finish := s.hold(address)
	defer finish()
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
	renew()
	check(t, migration.Commit())
}
