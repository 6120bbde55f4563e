//go:build integration

package commandtest

import (
	"os"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"

	"holdfast/internal/testkit/testwait"
)

// eachMigrator runs a test with scripts that apply one statement.
func eachMigrator(t *testing.T, statement string, test func(s *shop, script string)) {
	scripts := map[string]string{"psql": psql + `-f "$SQL/1_change.up.sql"`}
	if *migrate != "" {
		// An interrupted migration leaves golang-migrate's version table dirty, and its own advisory
		// lock would hide the fault. A table for each process avoids both.
		scripts["golang-migrate"] = `exec "$MIGRATE" -path "$SQL" -database "$DATABASE_URL&x-migrations-table=m$$" up`
	}
	for name, script := range scripts {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, dir := newShop(t), t.TempDir()
			check(t, os.WriteFile(filepath.Join(dir, "1_change.up.sql"), []byte(statement), 0o600))
			s.setenv("SQL="+dir, "MIGRATE="+*migrate)
			test(s, script)
		})
	}
}

// A statement outlives its client. Without --fence, both migrators insert the rows.
func TestTerminatedBackfill(t *testing.T) {
	t.Parallel()
	const backfill = `INSERT INTO item SELECT id FROM generate_series(1, 20) AS id, pg_advisory_xact_lock_shared(1) WHERE id NOT IN (TABLE item)`
	for flag, rows := range map[string]string{"--fence=DATABASE_URL": "20", "--arm=postgres": "40"} {
		t.Run(flag, func(t *testing.T) {
			eachMigrator(t, backfill, func(s *shop, script string) {
				s.setenv("HOLDFAST_DSN=" + s.url("postgres"))
				release := s.hold("SELECT pg_advisory_xact_lock(1)")
				first := s.run(script, flag)
				s.awaitSession("wait_event = 'advisory'")
				second := s.run("export PGAPPNAME=second;"+script, flag)
				check(s.t, first.Signal(syscall.SIGTERM))
				first.expect(128 + int(syscall.SIGTERM))
				s.awaitSession("wait_event = 'advisory' AND application_name = 'second'")
				release()
				second.expect(0)
				s.hold("LOCK item")() // waits for the first migrator's statement
				s.want("SELECT count(*) FROM item", rows)
			})
		})
	}
}

// Ending the build would leave an invalid index, which IF NOT EXISTS then skips.
func TestTerminatedIndexBuild(t *testing.T) {
	t.Parallel()
	eachMigrator(t, `CREATE UNIQUE INDEX CONCURRENTLY IF NOT EXISTS item_id ON item (id)`, func(s *shop, script string) {
		release := s.hold("INSERT INTO item VALUES (1)")
		first := s.fenced(script)
		s.awaitSession("wait_event = 'virtualxid'")
		check(s.t, first.Signal(syscall.SIGTERM))
		s.t.Log(first.expect(128+int(syscall.SIGTERM), "left to the next holder"))
		s.t.Log(s.fenced(script, "--no-wait").expect(1, "the command was not started"))
		second := s.fenced(script)
		second.awaitText("index")
		release()
		s.t.Log(second.expect(0, "waiting for an earlier holder"))
		s.want("SELECT indisvalid FROM pg_index WHERE indexrelid = 'item_id'::regclass", "true")
	})
}

// The first migrator has planned its migration and pauses before it writes. It wakes after its
// successor has finished, and before its supervisor has ended it.
func TestPausedDjangoMigration(t *testing.T) {
	for flag, rows := range map[string]string{"--fence=PGHOST": "1", "--arm=postgres": "2"} {
		t.Run(flag, func(t *testing.T) {
			t.Parallel()
			s, wake := newShop(t), filepath.Join(t.TempDir(), "wake")
			s.useLibpqVariables()
			s.setenv("HOLDFAST_DSN="+s.url("postgres"), "WAKE="+wake)
			first := s.run(`trap '' TERM; echo "$HOLDFAST_TOKEN_NUMBER"; export PAUSE_UNTIL="$WAKE";`+djangoMigrate, flag, "--grace", "2m")
			first.awaitText("paused")
			check(t, first.Process().Pause(t.Context()))
			number, err := first.AwaitOutput(regexp.MustCompile(`(?m)^\d+$`))
			check(t, err)
			s.start(binary, "lock", "revoke", s.name, "--now", "--token", number).expect(0)
			s.run(djangoMigrate, flag).expect(0)

			check(t, os.WriteFile(wake, nil, 0o600))
			first.awaitText("awake")
			testwait.Until(t, rows+" rows", func() bool { return s.query("SELECT count(*) FROM item") == rows })
			check(t, first.Process().Resume())
			first.wait()
			s.want("SELECT count(*) FROM item", rows)
		})
	}
}
