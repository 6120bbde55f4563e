//go:build integration

package pgruns_test

import (
	"database/sql"
	"testing"

	"holdfast/gate/sqlgate"
	"holdfast/internal/engine/pgruns"
	"holdfast/internal/testkit/testutil"
)

const mayWriteEngineTables = `SELECT bool_or(has_table_privilege('{b}', oid, 'INSERT, UPDATE, DELETE')) FROM pg_class
WHERE relkind = 'r' AND relname = ANY ((holdfast.holdfast_version()).relations)`

// pg_dump fails unless it can read every table and sequence.
func TestReadRoleCanBackUpTheSchema(t *testing.T) {
	d := newDatabase(t)
	o := d.options("{a}")
	o.ReadRoles = []string{d.fill("{b}")}
	testutil.Check(t, d.Upgrade(t.Context(), o))
	d.exec(`CREATE TABLE holdfast.later (id serial)`)
	d.want("", `SELECT coalesce(string_agg(relname, ' ') FILTER (WHERE NOT has_table_privilege('{b}', oid, 'SELECT')), '') FROM pg_class
WHERE relnamespace = 'holdfast'::regnamespace AND relkind IN ('r', 'S')`)
	d.want("false", mayWriteEngineTables)
}

func TestScriptKeepsTheLockTimeoutOfAMigration(t *testing.T) {
	d := newDatabase(t)
	migration := d.begin(sql.LevelDefault, `SET LOCAL lock_timeout = '7min'`)
	defer migration.Rollback()
	testutil.Must(migration.Exec(pgruns.UpgradeSQL(d.Schema, d.options("{a}"))))(t)
	var timeout string
	testutil.Check(t, migration.QueryRow(`SHOW lock_timeout`).Scan(&timeout))
	if timeout != "7min" {
		t.Errorf("the rest of the migration has the lock_timeout %s", timeout)
	}
}

func TestUsersOfTheGateCannotWriteTheEnginesTables(t *testing.T) {
	d := newDatabase(t)
	testutil.Check(t, sqlgate.Install(t.Context(), d.DB, sqlgate.Config{}))
	d.exec(`GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO {b}`)
	testutil.Check(t, d.Upgrade(t.Context(), d.options("{a}")))
	d.want("false", mayWriteEngineTables)
}
