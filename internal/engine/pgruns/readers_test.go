//go:build integration

package pgruns_test

import (
	"os/exec"
	"strings"
	"testing"

	"holdfast/gate/door"
	"holdfast/gate/sqlgate"
	"holdfast/idempotency"
	"holdfast/internal/engine/pgruns"
	"holdfast/internal/testkit/testutil"
)

const (
	// In a shop, {a} is the application, and {b} may read only the table invoice.
	shop = `GRANT CREATE ON DATABASE {database} TO {a}; CREATE SCHEMA shop AUTHORIZATION {a}; ALTER ROLE {a} SET search_path = shop;
SET ROLE {a}; CREATE TABLE shop.invoice (id serial); CREATE TABLE shop.salary (); RESET ROLE;
GRANT USAGE ON SCHEMA shop TO {b}; GRANT SELECT ON shop.invoice TO {b};`
	readAll = `GRANT SELECT ON ALL TABLES IN SCHEMA shop TO {b}; GRANT SELECT ON ALL SEQUENCES IN SCHEMA shop TO {b};`

	// The gate has some tables for all roles that may use its schema.
	hasAnyRight = `SELECT bool_or(has_table_privilege('{b}', oid, $1) AND NOT has_table_privilege('public', oid, $1)) FROM pg_class
WHERE relkind IN ('r', 'S') AND starts_with(relname, 'holdfast_')`
)

func (d *database) dump(role string) {
	d.t.Helper()
	out, err := exec.Command("pg_dump", "--file", d.t.TempDir()+"/dump", strings.Replace(d.dsn, "postgres@", d.fill(role)+"@", 1)).CombinedOutput()
	if err != nil {
		d.t.Errorf("pg_dump: %v: %s", err, out)
	}
}

// The first lock made the backup role's pg_dump fail.
func TestNewTablesKeepBackupsWorking(t *testing.T) {
	creators := map[string]func(*database, pgruns.Store) error{
		"first lock":     func(d *database, s pgruns.Store) error { return s.Install(d.t.Context()) },
		"engine install": func(d *database, s pgruns.Store) error { return s.Upgrade(d.t.Context(), d.options("{a}")) },
		"gate install":   func(d *database, s pgruns.Store) error { return sqlgate.Install(d.t.Context(), s.DB, sqlgate.Config{}) },
		"door": func(d *database, s pgruns.Store) error {
			marks, err := door.PostgresMarks(d.t.Context(), s.DB, door.PostgresOptions{})
			if err != nil {
				return err
			}
			return marks.Close(d.t.Context())
		},
		"idempotency": func(d *database, s pgruns.Store) error {
			_, err := idempotency.NewKeys(d.t.Context(), s.DB)
			return err
		},
	}
	for name, create := range creators {
		t.Run(name+" with a backup role", func(t *testing.T) {
			d := newDatabase(t)
			d.exec(shop + readAll)
			testutil.Check(t, create(d, d.as("{a}")))
			d.dump("{b}")
			d.want("false", hasAnyRight, "INSERT, UPDATE, DELETE")
		})
		t.Run(name+" with a narrow role", func(t *testing.T) {
			d := newDatabase(t)
			d.exec(shop)
			testutil.Check(t, create(d, d.as("{a}")))
			d.want("false", hasAnyRight, "SELECT")
			d.want("false", `SELECT has_schema_privilege('{b}', to_regnamespace('holdfast'), 'USAGE') IS TRUE`)
		})
	}
}

func TestWhoCountsAsAReader(t *testing.T) {
	for name, c := range map[string]struct{ setUp, after, reads string }{
		"without a sequence":  {setUp: shop + `GRANT SELECT ON shop.salary TO {b}`, reads: "false"},
		"without a schema":    {setUp: shop + readAll + `REVOKE USAGE ON SCHEMA shop FROM {b}`, reads: "false"},
		"under row security":  {setUp: shop + readAll + `ALTER TABLE shop.salary ENABLE ROW LEVEL SECURITY`, reads: "false"},
		"above row security":  {setUp: shop + readAll + `ALTER TABLE shop.salary ENABLE ROW LEVEL SECURITY; ALTER ROLE {b} BYPASSRLS`, reads: "true"},
		"empty database":      {setUp: `SELECT`, reads: "false"},
		"default privileges":  {setUp: `ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT SELECT ON TABLES TO {b}`, reads: "true"},
		"member of a group":   {setUp: `CREATE TABLE t (); GRANT SELECT ON t TO {a}; GRANT {a} TO {b}`, reads: "true"},
		"former group member": {setUp: `CREATE TABLE t (); GRANT SELECT ON t TO {a}; GRANT {a} TO {b}`, after: `REVOKE {a} FROM {b}`, reads: "false"},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDatabase(t)
			d.exec(c.setUp)
			testutil.Check(t, d.Install(t.Context()))
			d.exec(c.after)
			d.want(c.reads, hasAnyRight, "SELECT")
		})
	}
}

func TestNoTablesThatWouldStopABackup(t *testing.T) {
	d := newDatabase(t)
	d.exec(shop + readAll + `CREATE SCHEMA holdfast; GRANT USAGE, CREATE ON SCHEMA holdfast TO {a}`)
	const remedy = "GRANT USAGE ON SCHEMA holdfast TO {b}"
	app := d.as("{a}")
	err := app.Install(t.Context())
	if !pgruns.HasRemedy(err) || !strings.Contains(err.Error(), d.fill("as postgres, run: "+remedy)) {
		t.Fatalf("got %v", err)
	}
	d.dump("{b}")
	d.exec(remedy)
	testutil.Check(t, app.Install(t.Context()))
	d.dump("{b}")
}
