//go:build integration

package compat

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testbin"
)

// engineReports returns what a command shows of all jobs and locks, without what depends on the time.
func engineReports(t *testing.T, binary, dsn string) string {
	shown := run(t, nil, binary, "job", "list", "-o", "json", "--engine", dsn)
	shown = append(shown, run(t, nil, binary, "lock", "list", "-o", "json", "--engine", dsn)...)
	return regexp.MustCompile(`("\w+_(ago|in|for)_ms"):-?\d+`).ReplaceAllString(string(shown), "$1")
}

// wantSameReportsAfterTheMigration compares this tree's reports with those that 0.15.0 gives for a copy.
func wantSameReportsAfterTheMigration(t *testing.T, dsn string) {
	endOldLeases(t, dsn)
	released, other := lastOldEngine.binary(t), pgtest.Shared(t).Database(t)
	run(t, run(t, nil, "pg_dump", "--format=custom", dsn), "pg_restore", "--exit-on-error", "--dbname", other)
	installEngine(t, released, other)
	before := strings.Split(engineReports(t, released, other), "\n")
	migrate(t, dsn)
	after := strings.Split(engineReports(t, testbin.Holdfast(t), dsn), "\n")
	if len(after) != len(before) || len(before) < 3 {
		t.Fatalf("the reports were\n%s\nand are\n%s", strings.Join(before, "\n"), strings.Join(after, "\n"))
	}
	for i := range before {
		wantText(t, after[i], before[i])
	}
}

func TestMigrationKeepsTheRunsOfEachRelease(t *testing.T) {
	withEngineRuns.andLater(t, func(t *testing.T, r release) {
		if lastOldEngine.has(r) {
			t.Parallel()
			wantSameReportsAfterTheMigration(t, r.engineDatabase(t))
		}
	})
}

// oldUnendedRuns leaves runs whose holders have died: before and after they confirmed, and in a second attempt.
const oldUnendedRuns = `SELECT holdfast.holdfast_lock_open('dead', 3600000, 'c', 'billing', 'web-1');
SELECT holdfast.holdfast_run_acquire('dead', 0, 1, 'unconfirmed', true, 'k', false, false, true, 86400000, '');
SELECT holdfast.holdfast_run_acquire('dead', 1, 1, 'running', true, 'k', false, false, false, 86400000, '');
SELECT holdfast.holdfast_run_acquire('dead', 2, 1, 'retried', true, 'dead', true, false, false, 86400000, '');
SELECT holdfast.holdfast_run_acquire('dead', 3, 1, 'unstarted', true, 'dead', false, false, false, 86400000, '');
SELECT holdfast.holdfast_lock_keepalive('dead')`

func TestMigrationKeepsWhatJobsHaveStored(t *testing.T) {
	// The migration writes only the rows that differ from most.
	for name, failures := range map[string]int{"mostly successes": 0, "mostly failures": 100} {
		t.Run(name, func(t *testing.T) {
			s, released := newOldSite(t)
			for _, step := range []struct {
				args string
				code int
			}{
				{"run retried --once-for cured -- false", 1},
				{"run retried --once-for cured --retry-failed -- true", 0},
				{"run retried --once-for twice -- false", 1},
				{"run retried --once-for twice --retry-failed -- false", 1},
				{"run retried --once-for dead -- false", 1},
				{"run dismissed --once-for early -- false", 1},
				{"job dismiss dismissed --all", 0},
				{"run dismissed --once-for alone -- false", 1},
				{"run dismissed --once-for late -- false", 1},
				{"job dismiss dismissed alone", 0},
				{"run unstarted --once-for k -- /no/such/command", 127},
				{"run unstarted --once-for dead -- /no/such/command", 127},
				{"run retired --once-for k -- false", 1},
				{"job retire retired", 0},
				{"run yearly --schedule @yearly --time-zone Asia/Tokyo --no-wait -- true", 0},
				{"job set hourly --every 1h --grace 10m", 0},
			} {
				expectOnEngine(t, released, s.dsn, step.args, step.code, "")
			}
			s.exec(oldUnendedRuns)
			s.exec(fmt.Sprintf(`INSERT INTO holdfast.holdfast_run
SELECT 'orders', 'order-' || i, 1, i, CASE WHEN i <= %d THEN 'failed' ELSE 'succeeded' END, '', '', '', '1 day',
	at, at, at + '1 day'
FROM generate_series(1, 110) AS i, LATERAL (SELECT now() - (200 - i) * interval '1 s') AS times (at)`, failures))

			wantSameReportsAfterTheMigration(t, s.dsn)
			s.expect("run retried --once-for cured --retry-failed -- false", 75, "succeeded")
			s.expect("run running --once-for k -- true", 75, "lost")
			s.expect("run unconfirmed --once-for k -- true", 0, "")
			s.expect("run unstarted --once-for k -- true", 0, "")
			s.expect("run retried --once-for twice --retry-failed -- true", 0, "")
			s.expect("lock get retried", 0, "attempt 3")
		})
	}
}

func TestMigrationKeepsRightsAndTheOwner(t *testing.T) {
	for _, installer := range []string{"owner", "superuser"} {
		t.Run(installer, func(t *testing.T) {
			t.Parallel()
			s, released := newEngineSite(t, ""), lastOldEngine.binary(t)
			owner, reader := s.name+"_owner", s.name+"_reader"
			s.exec(fmt.Sprintf(`CREATE ROLE %[1]s LOGIN; CREATE ROLE %[2]s LOGIN; ALTER DATABASE %[3]s OWNER TO %[1]s;
ALTER DEFAULT PRIVILEGES FOR ROLE %[1]s REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC`, owner, reader, s.name))
			installEngine(t, released, s.address(owner), "--job-role", s.name, "--read-role", reader)
			earlier := nextToken(t, released, s.address(s.name), "nightly")

			advice := "as " + owner + ", run: holdfast engine install"
			expectOnEngine(t, s.current, s.address(s.name), "engine install", 1, advice)
			if installer == "owner" {
				installEngine(t, s.current, s.address(owner))
			} else {
				installEngine(t, s.current, s.dsn)
			}
			wantSuccessor(t, earlier, nextToken(t, s.current, s.address(s.name), "nightly"))
			const job = `holdfast run nightly --schedule @yearly --fence DATABASE_URL -- \
				sh -c 'psql "$DATABASE_URL" -Xc SELECT'`
			check(t, shell(t, s.address(s.name), job).Run())
			const monitor = `holdfast job check; holdfast lock get nightly; pg_dump "$DATABASE_URL"`
			check(t, shell(t, s.address(reader), monitor).Run())
			wantText(t, s.value(`SELECT bool_or(has_table_privilege('`+reader+`', 'holdfast.' || name, 'UPDATE'))
FROM unnest((holdfast.holdfast_version()).relations) AS name`), "false")
			wantText(t, s.value(`SELECT string_agg(DISTINCT owner::regrole::text, ' ') FROM (
	SELECT relowner FROM pg_class WHERE relnamespace = 'holdfast'::regnamespace
	UNION SELECT proowner FROM pg_proc WHERE pronamespace = 'holdfast'::regnamespace) AS owners (owner)`), owner)
		})
	}
}

// ShedLock keeps a lock for its minimum time by a session that nobody renews.
func TestMigrationKeepsMinimumHolds(t *testing.T) {
	s, _ := newOldSite(t)
	s.exec(`SELECT holdfast.holdfast_lock_open('dead', 3600000, 'c', '', '');
SELECT holdfast.holdfast_lock_acquire('dead', 0, 1, 'waiting', false);
SELECT holdfast.holdfast_lock_open(name, 3600000, 'holdfast_placeholder', 'shedlock', 'web-1'),
	holdfast.holdfast_lock_acquire(name, 0, 1, name, false)
FROM unnest('{held,waiting}'::text[]) AS name;
UPDATE holdfast.holdfast_lock_session SET ttl = '0' WHERE id = 'dead'`)
	s.expect("engine install", 0, "was migrated")
	for _, name := range []string{"held", "waiting"} {
		s.expect("run "+name+" --no-wait -- true", 75, "shedlock")
	}
	s.exec(`UPDATE holdfast.holdfast_session SET ttl = '0'`)
	for _, name := range []string{"held", "waiting"} {
		s.expect("run "+name+" --no-wait -- true", 0, "")
	}
	wantText(t, s.value(`SELECT count(*) FROM holdfast.holdfast_history WHERE is_loss`), "0")
}

func TestGatesNeedNoStepAfterTheMigration(t *testing.T) {
	s, released := newOldSite(t)
	s.exec(`CREATE TABLE invoice (id int)`)
	// This gate is in another database, so the migration does not touch it.
	elsewhere := newEngineSite(t, "")
	elsewhere.exec(`CREATE TABLE invoice (id int)`)
	for _, gate := range []*engineSite{s, elsewhere} {
		run(t, nil, released, "gate", "sql", "install", "--dsn", gate.dsn, "--table", "invoice", "--lock", "invoices")
	}
	write := func(binary string, gate *engineSite) (token string) {
		job := shell(t, gate.dsn, binary+` run invoices --engine '`+s.dsn+`' --fence DATABASE_URL -- \
			sh -c 'psql "$DATABASE_URL" -Xqc "INSERT INTO invoice VALUES (1)" && echo "$HOLDFAST_TOKEN"'`)
		check(t, job.Run())
		return strings.TrimSpace(job.Output())
	}
	stale := map[*engineSite]string{s: write(released, s), elsewhere: write(released, elsewhere)}
	migrate(t, s.dsn)
	for gate, token := range stale {
		write(s.current, gate)
		if _, err := gate.db.Exec(fenced(token, `INSERT INTO invoice VALUES (2)`)); err == nil {
			t.Errorf("the gate accepts token %s", token)
		}
		wantText(t, gate.value(`SELECT count(*) FROM invoice`), "2")
	}
}
