//go:build integration

package sqlgate_test

import (
	"fmt"
	"os/exec"
	"testing"

	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

var guardedByEachKind = []string{"by_table", "by_group", "by_row"}

// addGuards creates a table with one row for each kind of guard. The lock c/1 may write them all.
func (a app) addGuards() {
	for _, table := range guardedByEachKind {
		a.exec(fmt.Sprintf(`CREATE TABLE %[1]s (id int PRIMARY KEY REFERENCES counter ON DELETE CASCADE); INSERT INTO %[1]s VALUES (1)`, table))
	}
	c := a.config()
	c.Lock = "c/1"
	a.guardTable(c, "by_table")
	a.must(sqlgate.GuardGroups(a.Context(), a.db, a.schema, "by_group", "c/{id}"))
	a.must(sqlgate.GuardRows(a.Context(), a.db, a.schema, "by_row", sqlgate.Rows{Token: "fence", Lock: "c/{id}"}))
}

const writeGuarded = `UPDATE by_table SET id = 1; UPDATE by_group SET id = 1; UPDATE by_row SET id = 1`

// A bypass that disabled the triggers stayed on for good when its client committed early.
func TestBypassEndsWithItsTransaction(t *testing.T) {
	a := newApp(t)
	a.addGuards()
	role := a.newRole("owner", "")
	owner, other := a.connectAs(role), a.connectAs(a.newRole("other", ""))
	const bypass = `SELECT holdfast_unguarded();`
	for _, table := range guardedByEachKind {
		a.exec(`ALTER TABLE ` + table + ` OWNER TO ` + role)
		insert := `INSERT INTO ` + table + ` VALUES (2);`
		owner.run(`BEGIN`, bypass, insert, `DELETE FROM `+table+` WHERE id = 2`)
		a.connect().fails("ZHF10", insert)
		owner.run(`COMMIT AND CHAIN`).fails("ZHF10", insert).run(`ROLLBACK`)
		owner.run(bypass+`TRUNCATE `+table+`;`+insert+`UPDATE `+table+` SET id = 1`).fails("ZHF10", insert)
		owner.fails("ZHF10", bypass+`SELECT holdfast_unguarded(false);`+insert)
		owner.run(bypass+`SELECT set_config('holdfast.unguarded', current_setting('holdfast.unguarded'), false)`).fails("ZHF10", insert)
		other.fails("ZHF10", bypass+insert)
	}
	other.fails("ZHF10", bypass+`DELETE FROM counter`) // the cascade runs as the owner
}

func TestTemplateChecksEachRowOfABulkWrite(t *testing.T) {
	a := newApp(t)
	a.addGuards()
	one, two := tokenOf("c/1", 1), tokenOf("c/2", 1)
	s := a.connect(a.arm(one), a.arm(two))
	s.fails("ZHF13", a.fence(one)+`; DELETE FROM by_group; INSERT INTO by_group VALUES (1), (2)`)
	s.fails("ZHF13", a.fence(one)+`; DELETE FROM by_group;`+a.fence(two)+`; INSERT INTO by_group VALUES (1)`)
}

func TestInnerJobWritesTheTableOfTheOuterJob(t *testing.T) {
	a := newApp(t)
	a.addGuards()
	const write = `UPDATE by_table SET id = 1`
	outer, inner := tokenOf("c/1", 1), token(33)
	s := a.connect(a.arm(outer), `BEGIN`, a.fence(outer, inner), write, `COMMIT`)
	s.run(`BEGIN`, a.fence(inner)).fails("ZHF13", write).run(`ROLLBACK`)
	s.run(`BEGIN`, `SAVEPOINT s`, a.fence(outer), `ROLLBACK TO s`, a.fence(inner)).fails("ZHF13", write).run(`ROLLBACK`)

	for _, stale := range []*fence.Token{&outer, &inner} { // the commit still checks both
		s.run(`BEGIN`, a.fence(outer), a.carry(inner), write)
		stale.Number++
		a.connect(fmt.Sprintf(`SELECT holdfast_guard_raise('%s')`, stale))
		s.fails("ZHF01|ZHF15", `COMMIT`)
	}
}

func TestPartialRestores(t *testing.T) {
	source := installApp(shopAt(t, pgtest.Shared(t).Database(t)))
	source.addGuards()
	source.must(sqlgate.Install(t.Context(), source.db, sqlgate.Config{Lock: "pool's", Slots: 3, AllowShared: true}))
	a := app{shopAt(t, pgtest.Shared(t).Database(t))}
	a.must(psql(t, a.dsn, string(testutil.Must(exec.Command("pg_dump", "--schema-only", source.dsn).Output())(t))))
	restore := codeBlocks(t, "postgresql-reference", "Staging and development", "sh")[1]
	a.must(feed(restore, "env", "SOURCE="+source.dsn, "TARGET="+a.dsn, "bash", "-eo", "pipefail"))
	a.wantValue("1", `SELECT count(*) FROM by_table, by_group, by_row`)

	held, permit := tokenOf("c/1", 1), tokenOf("pool's", 1)
	permit.Slot, permit.Mode = 2, fence.Shared
	s := a.connect(a.arm(held), a.fence(held)+";"+writeGuarded, a.arm(permit), a.fence(permit)).fails("ZHF10", writeGuarded)
	permit.Slot = 3
	s.fails("ZHF14", a.arm(permit))
}

func TestInstallIsPartOfItsMigration(t *testing.T) {
	a := app{shopAt(t, pgtest.Shared(t).Database(t))}
	script := testutil.Must(sqlgate.InstallSQL(sqlgate.Config{}))(t)
	s := a.connect(`BEGIN`, script, require(noTimeouts), `ROLLBACK`, require(`to_regnamespace('holdfast') IS NULL`), script)
	const versions = `SELECT sum(xmin::text::bigint) FROM pg_proc WHERE proname LIKE 'holdfast%'`
	before := a.value(versions)
	s.run(script)
	a.wantValue(before, versions)
}

func TestSubscriptionToAllTables(t *testing.T) {
	t.Parallel()
	server := testutil.Must(pgtest.Start("wal_level=logical", "wal_retrieve_retry_interval=100"))(t)
	t.Cleanup(func() { _ = server.Stop() })
	source, target := installApp(shopAt(t, server.Database(t))), shopAt(t, server.Database(t))
	target.must(sqlgate.Install(t.Context(), target.db, sqlgate.Config{}))
	target.exec(`CREATE TABLE counter (id int PRIMARY KEY, n int)`)
	s := source.connect(`CREATE PUBLICATION everything FOR ALL TABLES`, `SELECT pg_create_logical_replication_slot('copy', 'pgoutput')`)
	target.exec(`CREATE SUBSCRIPTION copy CONNECTION '` + source.dsn + `' PUBLICATION everything WITH (create_slot = false)`)
	target.await(`SELECT count(*) = 1 FROM holdfast.holdfast_gate_mark`)
	s.run(source.arm(token(34)), source.fence(token(34))+";"+increment)
	target.await(`SELECT n = 1 AND number = 34 FROM counter, holdfast.holdfast_gate_mark WHERE id = 1`)
}
