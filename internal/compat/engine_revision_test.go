//go:build integration

package compat

import (
	"regexp"
	"slices"
	"testing"

	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testwait"
)

// engineRevisions returns the different revisions that the engine's functions name.
func engineRevisions(t *testing.T, dsn string) []string {
	named := regexp.MustCompile(`engine revision \d+`).FindAllString(definitions(t, dsn), -1)
	slices.Sort(named)
	return slices.Compact(named)
}

// engineRows returns a dump of the schema's rows and sequences.
func engineRows(t *testing.T, dsn string) string {
	dump := string(run(t, nil, "pg_dump", "--data-only", "--schema", "holdfast", dsn))
	return regexp.MustCompile(`(?m)^\\(un)?restrict .*`).ReplaceAllString(dump, "")
}

// engineRevision3Database has the rows of revision 2's fixture, as "engine install" has upgraded them.
func engineRevision3Database(t *testing.T) string {
	dsn := pgtest.Shared(t).Database(t)
	run(t, nil, "pg_restore", "--exit-on-error", "--dbname", dsn, "testdata/engine-revision-3.pgdump")
	return dsn
}

// The other tests of the engine run on the releases' fixtures too, and so on each released revision.
func TestUpgradeOfEachEngineRevisionKeepsItsRows(t *testing.T) {
	current := testbin.Holdfast(t)
	for revision, restore := range map[string]func(*testing.T) string{
		"engine revision 1": withRevisions.engineDatabase,
		"engine revision 2": withEngineRevision2.engineDatabase,
		"engine revision 3": engineRevision3Database,
	} {
		t.Run(revision, func(t *testing.T) {
			dsn := restore(t)
			if got := engineRevisions(t, dsn); !slices.Equal(got, []string{revision}) {
				t.Fatalf("the fixture has %q, want only %s", got, revision)
			}
			before := engineRows(t, dsn)
			installEngine(t, current, dsn)
			wantText(t, engineRows(t, dsn), before)
			expectOnEngine(t, current, dsn, "run limited --no-wait -- true", 75, "")
			expectOnEngine(t, current, dsn, "run nightly --once-for done -- true", 75, "succeeded")
		})
	}
}

// The records come from the functions, so they need nothing of the client but that it leaves those in place.
func TestUpgradedEngineLogsForReleasedCommands(t *testing.T) {
	current := testbin.Holdfast(t)
	withRevisions.programsFrom(t, func(t *testing.T, r release) {
		server, released := pgtest.Shared(t), r.binary(t)
		dsn := server.Database(t)
		installEngine(t, released, dsn)
		installEngine(t, current, dsn)
		upgraded := definitions(t, dsn)
		installEngine(t, released, dsn)
		wantDefinitions(t, dsn, upgraded)

		name := "logged-" + string(r)
		expectOnEngine(t, released, dsn, "run "+name+" --once-for a --ttl 1m -- false", 1, `^$`)
		expectOnEngine(t, released, dsn, "run "+name+" --once-for b -- /no/such/command", 127, "")
		expectOnEngine(t, released, dsn, "run "+name+" --max-hold 1s --ttl 30s -- sleep 100", 79, "maximum hold")
		for _, event := range []string{"run failed", "run did not start", "maximum hold reached"} {
			record := regexp.MustCompile(`"event":"` + event + `".*"lock":"` + name + `"`)
			testwait.Until(t, "the record of: "+event, func() bool { return record.MatchString(server.Log()) })
		}
	})
}
