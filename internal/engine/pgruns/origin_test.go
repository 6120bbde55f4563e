//go:build integration

package pgruns_test

import (
	"strings"
	"testing"

	"holdfast/internal/engine/pgruns"
	"holdfast/internal/testkit/testutil"
)

func TestDifferingSchemas(t *testing.T) {
	const usual, roleMark = `"$user", public`, ", public, $user="
	d := newDatabase(t)
	d.exec(pgruns.UpgradeSQL(d.Schema, pgruns.UpgradeOptions{}))
	d.exec(`CREATE SCHEMA shop; CREATE SCHEMA "a, b"`)
	const query = `SELECT concat_ws(' ', found->>'run', found->>'own')
FROM holdfast.holdfast_differing_schemas($1, $2) AS found`
	for _, c := range []struct{ run, own, want string }{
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
		if got := d.value(query, c.run, c.own); got != c.want {
			t.Errorf("%s and %s: got %q, want %q", c.run, c.own, got, c.want)
		}
	}
}

// Behind PgBouncer, a session can have the search path that another client has set.
func TestOriginIgnoresTheSession(t *testing.T) {
	d := newDatabase(t)
	d.exec(pgruns.UpgradeSQL(d.Schema, d.options("{a}", "{b}")))
	d.exec(`ALTER ROLE {a} SET search_path = staging; CREATE SCHEMA AUTHORIZATION {b}`)
	named := d.as("{a}")
	named.Origin = "shop"
	d.dsn += "&search_path=preview"
	inAddress := d.as("{a}")
	d.dsn = strings.TrimSuffix(d.dsn, "&search_path=preview")
	for want, s := range map[string]pgruns.Store{
		"staging": d.as("{a}"), "shop": named, "preview": inAddress, `"$user", public`: d.as("postgres"), `"$user", public, public, $user={b}`: d.as("{b}"),
	} {
		s.DB.SetMaxOpenConns(1)
		testutil.Must(s.DB.Exec(`SET search_path = tenant`))(t)
		if got := testutil.Must(s.ReadOrigin(t.Context()))(t); got != d.fill(want) {
			t.Errorf("got %q, want %q", got, d.fill(want))
		}
	}
}
