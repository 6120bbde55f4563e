//go:build integration

package compat

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"holdfast/fence"
	"holdfast/internal/engine/pgruns"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testwait"
)

// endOldLeases lets the sessions of an engine of 0.15.0 or earlier expire. A fixture's would last for a century.
func endOldLeases(t *testing.T, dsn string) {
	db := openDB(t, "pgx", dsn)
	defer db.Close()
	if must(pgruns.Store{DB: db, Schema: "holdfast"}.IsOld(t.Context()))(t) {
		must(db.Exec(`UPDATE holdfast.holdfast_lock_session SET ttl = '0'`))(t)
	}
}

// migrate brings the engine of any release up to date.
func migrate(t *testing.T, dsn string) {
	t.Helper()
	endOldLeases(t, dsn)
	installEngine(t, testbin.Holdfast(t), dsn)
}

// wantUnchanged checks that a function leaves the engine's definitions and rows as they are.
func wantUnchanged(t *testing.T, dsn string, try func()) {
	t.Helper()
	structure, rows := definitions(t, dsn), engineRows(t, dsn)
	try()
	wantDefinitions(t, dsn, structure)
	wantText(t, engineRows(t, dsn), rows)
}

// psql runs a script as a migration tool would.
func psql(t *testing.T, dsn string, script []byte) (output string, _ error) {
	cmd := exec.CommandContext(t.Context(), "psql", "--no-psqlrc", "--set", "ON_ERROR_STOP=1", "--single-transaction",
		"--file", "-", dsn)
	cmd.Stdin = strings.NewReader(string(script))
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func printedInstall(t *testing.T, binary string, flags ...string) []byte {
	return run(t, nil, append([]string{binary, "engine", "install", "--print"}, flags...)...)
}

// shell returns a program that has this tree's command, with the engine at dsn.
func shell(t *testing.T, dsn, script string) *proc.Program {
	return &proc.Program{
		Args: []string{"sh", "-ec", `holdfast() { "$0" "$@"; }; ` + script, testbin.Holdfast(t)},
		Env:  []string{"HOLDFAST_ENGINE=" + dsn, "DATABASE_URL=" + dsn},
	}
}

// nextToken returns the token that a command gets.
func nextToken(t *testing.T, binary, dsn, lock string) fence.Token {
	printed := run(t, nil, binary, "run", lock, "--engine", dsn, "--wait", "5m", "--", "printenv", "HOLDFAST_TOKEN")
	return must(fence.ParseToken(strings.TrimSpace(string(printed))))(t)
}

func wantSuccessor(t *testing.T, earlier, later fence.Token) {
	t.Helper()
	if later.Domain != earlier.Domain || later.Number <= earlier.Number {
		t.Errorf("token %s does not follow %s", later, earlier)
	}
}

// revokeUntilMigrated follows the install's advice about dead programs, and returns the revocation tokens.
func revokeUntilMigrated(t *testing.T, dsn string) (revocations []fence.Token) {
	current := testbin.Holdfast(t)
	refusal := expectOnEngine(t, current, dsn, "engine install", 75, "nothing was changed")
	remedy := regexp.MustCompile(`only if it is dead, run( in SQL)?: (.*)`)
	for _, advice := range remedy.FindAllStringSubmatch(refusal, -1) {
		if advice[1] != "" {
			must(psql(t, dsn, []byte(advice[2])))(t)
			continue
		}
		revoke := shell(t, dsn, advice[2])
		check(t, revoke.Run())
		token := regexp.MustCompile(`to arm gates with: (.*)`).FindStringSubmatch(revoke.Output())
		revocations = append(revocations, must(fence.ParseToken(token[1]))(t))
	}
	expectOnEngine(t, current, dsn, "engine install", 0, "was migrated")
	return revocations
}

// oldHolderAndWaiter leaves a holder and a waiter with long leases, whose lock's name needs quotes in a shell.
const oldHolderAndWaiter = `INSERT INTO holdfast.holdfast_lock_session
VALUES ('holder', '1 day', now(), 'c', 'billing', 'web-1'), ('waiter', '1 day', now(), 'c', 'billing', 'web-2');
SELECT holdfast.holdfast_lock_acquire('holder', 0, 1, '-it''s kept', false);
SELECT holdfast.holdfast_lock_acquire('waiter', 0, 1, '-it''s kept', false)`

func TestOnlyTheInstallMigratesARecordedEngine(t *testing.T) {
	empty := pgtest.Shared(t).Database(t)
	installEngine(t, testbin.Holdfast(t), empty)
	fresh := definitions(t, empty)
	for i, dump := range recordedEngines(t) {
		if !lastOldEngine.has(release(filepath.Base(filepath.Dir(dump)))) {
			continue
		}
		t.Run(strings.ReplaceAll(strings.TrimPrefix(dump, "testdata/"), "/", "-"), func(t *testing.T) {
			t.Parallel()
			s := newEngineSite(t, dump)
			s.pooled = i%2 == 1
			endOldLeases(t, s.dsn)
			s.exec(oldHolderAndWaiter)
			domain := s.value(`SELECT domain FROM holdfast.holdfast_lock_domain`)
			held := s.value(`SELECT number FROM holdfast.holdfast_lock_request WHERE session = 'holder'`)
			s.wantRefusal(s.address([]string{"postgres", s.name}[i/2%2]), "0.15 or earlier")

			revocation := revokeUntilMigrated(t, s.dsn)[0]
			wantDefinitions(t, s.dsn, fresh)
			wantText(t, revocation.Domain.String(), domain)
			wantText(t, s.value(fmt.Sprint("SELECT ", revocation.Number, " > ", held)), "true")
			wantSuccessor(t, revocation, nextToken(t, s.current, s.address(s.name), "new"))
		})
	}
}

// newOldSite has a used engine of 0.15.0.
func newOldSite(t *testing.T) (s *engineSite, released string) {
	t.Parallel()
	s, released = newEngineSite(t, ""), lastOldEngine.binary(t)
	installEngine(t, released, s.dsn, "--job-role", s.name)
	expectOnEngine(t, released, s.dsn, "run nightly --once-for done -- true", 0, "")
	return s, released
}

// startOldHolder starts a command of 0.15.0 that holds a lock until the test ends, and renews it too rarely to matter.
func (s *engineSite) startOldHolder(flags ...string) *proc.Program {
	args := append([]string{lastOldEngine.binary(s.t), "run", "kept", "--engine", s.dsn, "--ttl", "1h"}, flags...)
	holder := &proc.Program{
		Args: append(args, "--", "sh", "-c", "echo started; exec sleep 1000"),
		Env:  []string{"DATABASE_URL=" + s.dsn},
	}
	check(s.t, holder.Start())
	s.t.Cleanup(holder.Kill)
	must(holder.AwaitOutput(regexp.MustCompile("started")))(s.t)
	return holder
}

func TestMigrationRefusesBesideOldPrograms(t *testing.T) {
	const dropHolder = `SELECT holdfast.holdfast_lock_drop(session, lane, n) FROM holdfast.holdfast_lock_request`
	for name, test := range map[string]struct {
		start func(s *engineSite)
		want  string
	}{
		"a holder": {
			func(s *engineSite) { s.startOldHolder("--label", "billing") },
			`"billing" on ".+" holds lock "kept"; its lease ends at [-0-9]+ [:0-9]+ UTC`,
		},
		"a waiter": {
			func(s *engineSite) {
				s.exec(oldHolderAndWaiter + `; UPDATE holdfast.holdfast_lock_session SET ttl = '0' WHERE id = 'holder'`)
			},
			`"billing" on "web-2" awaits lock "-it's kept"`,
		},
		// Such a command would take the migration for its own restore, and go on without a lease.
		"a claim": {
			func(s *engineSite) {
				s.startOldHolder("--fence", "DATABASE_URL")
				s.exec(dropHolder)
			},
			`'holdfast run --fence' is still connected`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, _ := newOldSite(t)
			test.start(s)
			wantUnchanged(t, s.dsn, func() {
				s.expect("engine install", 75, test.want)
				s.expect("engine install --wait 1s", 75, test.want)
				out, err := psql(t, s.dsn, printedInstall(t, s.current))
				if err == nil || !regexp.MustCompile(test.want).MatchString(out) {
					t.Errorf("the printed SQL: %v: %s", err, out)
				}
			})
		})
	}
}

func TestOnlyRevokeNowWorksOnAnOldEngine(t *testing.T) {
	s, _ := newOldSite(t)
	s.startOldHolder()
	wantUnchanged(t, s.dsn, func() {
		s.expect("lock revoke kept --token 1", 1, "run: holdfast engine install")
		s.expect("lock revoke kept --token 2 --now", 1, "does not hold")
		s.expect("lock list", 1, "run: holdfast engine install")
	})
}

func TestInstallWaitsForOldPrograms(t *testing.T) {
	s, _ := newOldSite(t)
	holder := s.startOldHolder()
	install := shell(t, s.dsn, "holdfast engine install --wait 10m")
	check(t, install.Start())
	defer install.Kill()
	must(install.AwaitOutput(regexp.MustCompile("waiting up to 10m")))(t)
	holder.Kill()
	endOldLeases(t, s.dsn)
	testwait.Until(t, "the end of the install", func() bool { return !install.Running() })
	if out := install.Output(); strings.Count(out, "holds lock") != 1 || !strings.Contains(out, "was migrated") {
		t.Errorf("the install has printed:\n%s", out)
	}
}

// Each installer read the old tables before it awaited its turn, so the first could not lock them.
func TestInstallersMigrateAtOnce(t *testing.T) {
	s, _ := newOldSite(t)
	turn := must(s.db.Begin())(t)
	defer turn.Rollback()
	must(turn.Exec(`SELECT pg_advisory_xact_lock(hashtext('holdfast_lock'))`))(t)
	var installers sync.WaitGroup
	defer installers.Wait()
	for range 3 {
		installers.Go(func() { s.expect("engine install", 0, "") })
	}
	testwait.Until(t, "the installers' waits", func() bool {
		return s.value(`SELECT count(*) FROM pg_stat_activity
WHERE datname = current_database() AND wait_event = 'advisory'`) == "3"
	})
	check(t, turn.Commit())
}

func TestUnfinishedMigrationChangesNothing(t *testing.T) {
	for name, try := range map[string]func(s *engineSite){
		"interrupted": interruptMigration,
		"beside a dump": func(s *engineSite) {
			dump := must(s.db.Begin())(s.t)
			defer dump.Rollback()
			must(dump.Exec(`LOCK TABLE holdfast.holdfast_run IN ACCESS SHARE MODE`))(s.t)
			s.expect("engine install", 75, "perhaps a dump")
		},
		"under a user's view": func(s *engineSite) {
			s.exec(`CREATE VIEW queue AS TABLE holdfast.holdfast_lock_request`)
			s.expect("engine install", 1, "other objects depend on.*view public.queue")
			s.exec(`DROP VIEW queue`)
		},
		// That table is renamed, so the view followed it and showed other rows.
		"under a user's view of the runs": func(s *engineSite) {
			s.exec(`CREATE VIEW runs AS SELECT lock, key, outcome FROM holdfast.holdfast_run`)
			s.expect("engine install", 1, "other objects depend on.*view public.runs")
			s.exec(`DROP VIEW runs`)
		},
		"with an old snapshot": func(s *engineSite) {
			script := "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ;" + string(printedInstall(s.t, s.current))
			if out, err := psql(s.t, s.dsn, []byte(script)); err == nil || !strings.Contains(out, "read committed") {
				s.t.Errorf("%v: %s", err, out)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, released := newOldSite(t)
			wantUnchanged(t, s.dsn, func() { try(s) })
			expectOnEngine(t, released, s.dsn, "run nightly --once-for done -- true", 75, "succeeded")
			s.expect("engine install", 0, "was migrated")
			s.expect("run nightly --once-for done -- true", 75, "succeeded")
		})
	}
}

// interruptMigration ends the installer's connection when it has dropped the old tables.
func interruptMigration(s *engineSite) {
	s.exec(`CREATE FUNCTION stall() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(1000); END';
CREATE EVENT TRIGGER stall ON ddl_command_start WHEN TAG IN ('CREATE VIEW') EXECUTE FUNCTION stall()`)
	var installer sync.WaitGroup
	installer.Go(func() { s.expect("engine install", 69, "") })
	s.awaitWait("PgSleep")
	s.exec(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity
WHERE datname = current_database() AND wait_event = 'PgSleep'`)
	installer.Wait()
	s.exec(`DROP EVENT TRIGGER stall`)
}

// A new environment replays the application's migrations, and the first of them has the SQL of 0.15.0.
func TestUnusedOldEngineMigratesByItself(t *testing.T) {
	current := testbin.Holdfast(t)
	fresh := freshDefinitions(t, current)
	older := printedInstall(t, lastOldEngine.binary(t), "--job-role", "postgres")
	newer := printedInstall(t, current)
	for name, step := range map[string]func(s *engineSite){
		"in a client":        func(*engineSite) {},
		"in a new migration": func(s *engineSite) { must(psql(s.t, s.dsn, newer))(s.t) },
		"in one transaction": func(s *engineSite) {
			s.exec(`DROP SCHEMA holdfast CASCADE`)
			if out, err := psql(s.t, s.dsn, []byte(string(older)+string(newer))); err != nil {
				s.t.Fatalf("%v: %s", err, out)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newEngineSite(t, "")
			must(psql(t, s.dsn, older))(t)
			step(s)
			if token := nextToken(t, current, s.dsn, "first"); token.Number < 1e17 {
				t.Errorf("the first token is %s", token)
			}
			wantDefinitions(t, s.dsn, fresh)
		})
	}
}

func TestOnlyItsOwnerMigratesAnUnusedOldEngine(t *testing.T) {
	t.Parallel()
	s := newEngineSite(t, "")
	must(psql(t, s.dsn, printedInstall(t, lastOldEngine.binary(t), "--job-role", s.name)))(t)
	const remedy = "as postgres, run: holdfast engine install"
	wantUnchanged(t, s.dsn, func() { expectOnEngine(t, s.current, s.address(s.name), "run first -- true", 1, remedy) })
	s.expect("engine install", 0, "was migrated")
	nextToken(t, s.current, s.address(s.name), "first")
}

// One starting replica would otherwise lock out all the others.
func TestALibrarysInstallSQLRefusesAUsedEngine(t *testing.T) {
	s, _ := newOldSite(t)
	script := runPython(t, "-c", "import holdfast; print(holdfast.engine_install_sql())")
	wantUnchanged(t, s.dsn, func() {
		if out, err := psql(t, s.dsn, script); err == nil || !strings.Contains(out, "run: holdfast engine install") {
			t.Errorf("%v: %s", err, out)
		}
	})
	migrate(t, s.dsn)
	must(psql(t, s.dsn, script))(t)
}
