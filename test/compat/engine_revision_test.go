//go:build integration

package compat

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"testing"

	"holdfast/internal/engine/pgruns"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testbin"
)

// engineVersion returns the revision of a database's engine and the checksum of its code.
func engineVersion(t *testing.T, dsn string) (revision int, checksum string) {
	const version = `SELECT revision, checksum FROM holdfast.holdfast_version()`
	check(t, openDB(t, "pgx", dsn).QueryRow(version).Scan(&revision, &checksum))
	return revision, checksum
}

// wantRaisedRevision installs this tree's engine over a release's, whose revision it may keep only with its code.
func wantRaisedRevision(t *testing.T, dsn string) {
	revision, checksum := engineVersion(t, dsn)
	installEngine(t, testbin.Holdfast(t), dsn)
	if newRevision, newChecksum := engineVersion(t, dsn); newRevision == revision && newChecksum != checksum {
		t.Errorf("the engine differs from the release's: raise revision %d", revision)
	}
}

// firstNewRevision is the revision that came with the migration from 0.15.0.
const firstNewRevision = 7

// engineRows returns a dump of the schema's rows and sequences.
func engineRows(t *testing.T, dsn string) string {
	dump := string(run(t, nil, "pg_dump", "--data-only", "--schema", "holdfast", dsn))
	return regexp.MustCompile(`(?m)^\\(un)?restrict .*`).ReplaceAllString(dump, "")
}

var recordsEngineRevision = flag.Bool("record-engine-revision", false, "write the fixture of the engine's current revision")

const recordEngineRevision = "go test -tags integration ./test/compat -run TestCurrentEngineRevisionHasItsFixture -record-engine-revision"

// engineRevisionFile names the fixture of a revision from 3 on. It has the rows of the previous
// revision's fixture, as "engine install" has upgraded them.
func engineRevisionFile(revision int) string {
	return fmt.Sprintf("testdata/engine-revision-%d.pgdump", revision)
}

func engineRevisionDatabase(t *testing.T, revision int) string {
	switch revision {
	case 1:
		return withRevisions.engineDatabase(t)
	case 2:
		return withEngineRevision2.engineDatabase(t)
	}
	if _, err := os.Stat(engineRevisionFile(revision)); err != nil {
		t.Fatalf("%v; to record the current revision, run: %s", err, recordEngineRevision)
	}
	dsn := pgtest.Shared(t).Database(t)
	run(t, nil, "pg_restore", "--exit-on-error", "--dbname", dsn, engineRevisionFile(revision))
	return dsn
}

// The fixture must have the code that the next release will install.
func TestCurrentEngineRevisionHasItsFixture(t *testing.T) {
	upgraded := engineRevisionDatabase(t, pgruns.Revision-1)
	migrate(t, upgraded)
	if *recordsEngineRevision {
		// No holder comes through the migration from 0.15.0. The lease must outlast the fixture.
		const hold = `SELECT holdfast.holdfast_open(7, 'fixture', 3155760000000, 'channel', 'fixture', 'host');
SELECT holdfast.holdfast_acquire('fixture', 0, 1, 'limited', true, max_hold_ms => 3155760000000)`
		must(openDB(t, "pgx", upgraded).Exec(hold))(t)
		run(t, nil, "pg_dump", "--format=custom", "--file", engineRevisionFile(pgruns.Revision), upgraded)
	}
	_, recorded := engineVersion(t, engineRevisionDatabase(t, pgruns.Revision))
	if _, current := engineVersion(t, upgraded); current != recorded {
		t.Errorf("the engine differs from the fixture; raise the revision if it is released, and run: %s",
			recordEngineRevision)
	}
}

// The other tests of the engine run on the releases' fixtures too, and so on each released revision.
func TestUpgradeOfEachEngineRevisionKeepsItsRows(t *testing.T) {
	current := testbin.Holdfast(t)
	for number := 1; number <= pgruns.Revision; number++ {
		t.Run(fmt.Sprint("engine revision ", number), func(t *testing.T) {
			t.Parallel()
			dsn := engineRevisionDatabase(t, number)
			if number < firstNewRevision {
				wantSameReportsAfterTheMigration(t, dsn)
			} else {
				before := engineRows(t, dsn)
				installEngine(t, current, dsn)
				wantText(t, engineRows(t, dsn), before)
				expectOnEngine(t, current, dsn, "run limited --no-wait -- true", 75, "")
			}
			expectOnEngine(t, current, dsn, "run nightly --once-for done -- true", 75, "succeeded")
		})
	}
}
