//go:build integration

package compat

import (
	"regexp"
	"strings"
	"testing"

	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/testbin"
)

func TestFixturePglockPermits(t *testing.T) { withPermits.andLater(t, testFixturePglockPermits) }

func testFixturePglockPermits(t *testing.T, r release) {
	binary := testbin.Holdfast(t)
	dsn := r.fixturePostgres(t, "pglock-permits", func(t *testing.T, dsn string) {
		const full, report = "full --limit 2", "report --shared"
		for _, lock := range []string{full, full, "roomy --limit 2", report, report} {
			args := append([]string{binary, "run", "--ttl", "1h", "--engine", dsn}, strings.Fields(lock)...)
			holder := &proc.Program{Args: append(args, "--", "sh", "-c", "echo held; exec sleep 100")}
			check(t, holder.Start())
			t.Cleanup(holder.Kill)
			must(holder.AwaitOutput(regexp.MustCompile("held")))(t)
		}
		// The fixture must outlast every lease.
		must(openDB(t, "pgx", dsn).Exec(`UPDATE holdfast.holdfast_session SET ttl = interval '100 years'`))(t)
	})
	if lastOldEngine.has(r) {
		// Only its holders are in this fixture, and the migration waits for those.
		revokeUntilMigrated(t, dsn)
		expectOnEngine(t, binary, dsn, "run full --limit 3 --no-wait -- true", 0, "^$")
		return
	}
	expectOnEngine(t, binary, dsn, "run full --limit 2 --no-wait -- true", 75, "")
	expectOnEngine(t, binary, dsn, "run roomy --limit 2 --no-wait -- true", 0, "^$")
	expectOnEngine(t, binary, dsn, "lock get report", 0, ", shared")
	expectOnEngine(t, binary, dsn, "run report --no-wait -- true", 75, "")
}
