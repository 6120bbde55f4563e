//go:build integration

package pgruns_test

import (
	"strings"
	"testing"

	"holdfast/internal/pgruns"
	"holdfast/internal/testkit/testutil"
)

func TestDifferingSchemas(t *testing.T) {
	const usual, roleMark = `"$user", public`, ", public, $user="
	d := newDatabase(t)
	d.exec(pgruns.UpgradeSQL(d.Schema, pgruns.UpgradeOptions{}))
	d.exec(`CREATE SCHEMA shop; CREATE SCHEMA "a, b"`)
	compare := strings.Replace(pgruns.InSchema(pgruns.SQL("query/other_schema"), d.Schema), "$3", "$3::text", 1)
	query := `SELECT concat_ws(' ', found->>'run', found->>'own') FROM (SELECT (` + compare + `) AS found) AS result`
	for number, c := range []struct{ run, own, want string }{
		{"", "prod", ""},
		{usual, usual, ""},
		{"staging", usual, "staging public"},
		{`pg_catalog, "Staging"`, "staging", ""},
		{usual + roleMark + "shop", usual + roleMark + "a, b", "shop a, b"},
		{usual + roleMark + "shop", usual + roleMark + "shop", ""},
		{usual + roleMark + "renamed", usual + roleMark + "shop", ""},
		{usual, usual + roleMark + "shop", ""}, // a released client's run, or a second role
		{usual + roleMark + "shop", usual, ""},
		{usual + roleMark + "shop", "shop, public", ""},
		{usual + roleMark + "shop", "staging", "shop staging"},
		{`"$user"` + roleMark + "shop", `"$user"`, ""},
	} {
		testutil.Must(d.DB.Exec(`INSERT INTO holdfast.holdfast_job_note VALUES ('job', $1, $2)`, number, c.run))(t)
		if got := d.value(query, "job", number, c.own); got != c.want {
			t.Errorf("%s and %s: got %q, want %q", c.run, c.own, got, c.want)
		}
	}
}
