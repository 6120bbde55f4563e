//go:build integration

package commandtest

import (
	"database/sql"
	"fmt"
	"testing"

	"holdfast/idempotency"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testwait"
)

func TestLogicalReplicaGoesOn(t *testing.T) {
	t.Parallel()
	cluster, err := pgtest.Start("wal_level=logical")
	check(t, err)
	t.Cleanup(func() { check(t, cluster.Stop()) })
	open := func(database string) *shop {
		db, err := sql.Open("pgx", cluster.DSN(database))
		check(t, err)
		t.Cleanup(func() { db.Close() })
		s := newShop(t)
		s.db = db
		s.setenv("DATABASE_URL=" + cluster.DSN(database))
		return s
	}
	primary, replica := open("postgres"), open("template1")
	primary.exec("CREATE TABLE item (id int); CREATE PUBLICATION everything FOR ALL TABLES")
	primary.exec("SELECT pg_create_logical_replication_slot('replica', 'pgoutput')")
	replica.exec("CREATE TABLE item (id int)")
	replica.exec(fmt.Sprintf("CREATE SUBSCRIPTION replica CONNECTION '%s' PUBLICATION everything WITH (create_slot = false)", cluster.DSN("postgres")))
	rows := 0
	replicates := func() {
		t.Helper()
		rows++
		primary.exec("INSERT INTO item VALUES (1)")
		testwait.Until(t, "the row on the replica", func() bool { return replica.query("SELECT count(*) FROM item") == fmt.Sprint(rows) })
	}
	const engine = `HOLDFAST_SERVER= holdfast run x --engine "$DATABASE_URL" -- true`
	const step = "on each subscriber"
	t.Log(primary.fenced("exit 9").expect(1, step, "nothing was acquired"))
	t.Log(primary.sh(engine).expect(64, step))
	primary.sh(`holdfast gate init --kind postgres --lock x --dsn "$DATABASE_URL"`).expect(1, step)
	primary.sh(`holdfast gate http --lock x --marks "$DATABASE_URL" --control "$SCRATCH/c" --listen 127.0.0.1:0 --upstream http://127.0.0.1:1 --upstream-max-request 1s`).expect(1, step)
	if _, err := idempotency.NewKeys(t.Context(), primary.db); err == nil {
		t.Error("the table of idempotency keys was created")
	}
	primary.want("SELECT count(*) FROM pg_class WHERE relname LIKE 'holdfast%'", "0")
	replicates()

	// The steps of the messages.
	const install = `holdfast gate sql install --dsn "$DATABASE_URL"`
	replica.sh(install + ";" + engine).expect(0)
	primary.sh(install+"; PGOPTIONS='-c holdfast.publish=on' "+engine).expect(0, "a publication includes the gate")
	primary.fenced(psql+joined).expect(0, "joined")
	primary.sh(engine).expect(0)
	primary.sh(`holdfast gate prune --prefix old/ --dsn "$DATABASE_URL"`).expect(1, step)
	replicates()
}

func TestEventTriggers(t *testing.T) {
	t.Parallel()
	for action, want := range map[string]string{
		"ALTER PUBLICATION some_tables ADD TABLE %s": "on each subscriber",
		"ALTER TABLE %s ADD audited_at timestamptz":  "an event trigger changes",
		"COMMENT ON TABLE %s IS NULL":                "",
	} {
		s := newShop(t)
		s.exec(`SET client_min_messages = error; CREATE PUBLICATION some_tables; CREATE FUNCTION on_create() RETURNS event_trigger SECURITY DEFINER LANGUAGE plpgsql AS $$ DECLARE t regclass; BEGIN
FOR t IN SELECT objid FROM pg_event_trigger_ddl_commands() JOIN pg_class AS c ON c.oid = objid WHERE object_type = 'table' AND relpersistence = 'p' LOOP EXECUTE format('` + action + `', t); END LOOP; END $$;
CREATE EVENT TRIGGER on_create ON ddl_command_end WHEN TAG IN ('CREATE TABLE') EXECUTE FUNCTION on_create()`)
		if want == "" {
			s.fenced(psql+joined).expect(0, "joined")
			continue
		}
		t.Log(s.fenced("exit 9").expect(1, want))
		s.want("SELECT to_regnamespace('holdfast') IS NULL", "true")
	}
}
