//go:build integration

package compat

import (
	"os/exec"
	"strings"
	"testing"

	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testutil"
)

// Two applications whose roles had schemas of their own names took each other's runs in silence.
func TestSkipForAnotherRolesSchemaFails(t *testing.T) {
	dsn, released, current := pgtest.Shared(t).Database(t), lastOldEngine.binary(t), testbin.Holdfast(t)
	db, prefix := openDB(t, "pgx", dsn), "origin"
	for _, role := range []string{"shop", "blog", "plain"} {
		testutil.Must(db.Exec("CREATE ROLE " + prefix + role + " LOGIN"))(t)
		expectOnEngine(t, released, dsn, "engine install --job-role "+prefix+role, 0, "")
	}
	testutil.Must(db.Exec("CREATE SCHEMA AUTHORIZATION " + prefix + "shop; CREATE SCHEMA AUTHORIZATION " + prefix + "blog"))(t)
	expect := func(binary, role, job string, notices bool) {
		t.Helper()
		output, err := exec.CommandContext(t.Context(), binary, "run", job, "--engine", dsn+"&user="+prefix+role, "--schedule", "@yearly", "--no-wait", "--", "true").CombinedOutput()
		if (err != nil) != notices || strings.Contains(string(output), "schemas") != notices {
			t.Errorf("%s as %s: want a word on the schemas: %t; got %v: %s", job, role, notices, err, output)
		}
	}
	expect(released, "shop", "old", false)
	migrate(t, dsn)
	expect(current, "shop", "old", false)
	expect(current, "blog", "old", true)
	expect(current, "shop", "new", false)
	expect(current, "shop", "new", false)
	expect(current, "blog", "new", true)
	expect(current, "plain", "new", false)
	testutil.Must(db.Exec("DROP SCHEMA " + prefix + "shop"))(t)
	expect(current, "blog", "new", false)
}
