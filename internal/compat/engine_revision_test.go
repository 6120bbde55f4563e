//go:build integration

package compat

import (
	"regexp"
	"slices"
	"testing"

	"holdfast/internal/testkit/testbin"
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

// The other tests of the engine run on these fixtures too, and so on each released revision.
func TestUpgradeOfEachEngineRevisionKeepsItsRows(t *testing.T) {
	current := testbin.Holdfast(t)
	for r, revision := range map[release]string{withRevisions: "engine revision 1", withEngineRevision2: "engine revision 2"} {
		t.Run(string(r), func(t *testing.T) {
			dsn := r.engineDatabase(t)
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
