//go:build integration

package compat

import (
	"database/sql"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testwait"
)

// installerLock guards the table "guarded" in each release's installer.sql.
const installerLock = "placeholder-lock"

// recordedGates returns scripts that leave each kind of gate that an installer can meet.
func recordedGates(t *testing.T) map[string]string {
	current := must(sqlgate.GuardTableSQL(sqlgate.Config{Lock: installerLock}, "guarded"))(t)
	gates := map[string]string{
		"current":  current,
		"restored": current + "ALTER TABLE guarded ENABLE TRIGGER ALL; ALTER TABLE holdfast.holdfast_gate_mark ENABLE TRIGGER ALL",
	}
	for _, r := range releases {
		if script, err := os.ReadFile(r.path("installer.sql")); err == nil {
			gates[string(r)] = string(script)
		}
	}
	return gates
}

// The installer altered the gate's tables at once, so holders and successors waited for the whole migration.
func TestOpenMigrationBlocksNoUserOfTheGate(t *testing.T) {
	for installer, args := range map[string][]string{
		"gate":   {"gate", "sql", "install", "--print"},
		"engine": {"engine", "install", "--print"},
	} {
		script := string(run(t, nil, append([]string{testbin.Holdfast(t)}, args...)...))
		for name, gate := range recordedGates(t) {
			t.Run(installer+"/"+name, func(t *testing.T) { testOpenMigration(t, gate, script) })
		}
	}
}

func testOpenMigration(t *testing.T, gate, script string) {
	dsn := pgtest.Shared(t).Database(t)
	db := openDB(t, "pgx", dsn+"&lock_timeout=10s")
	must(db.Exec("CREATE TABLE guarded (id int)"))(t)
	must(db.Exec(gate))(t)
	write := func(number uint64) error {
		_, err := db.Exec(fmt.Sprintf(`SELECT holdfast.holdfast_carry('%s', '1 minute'); INSERT INTO guarded VALUES (1)`, tokenOf(installerLock, number)))
		return err
	}
	arm := func(number uint64) {
		must(db.Exec(fmt.Sprintf(`CALL holdfast.holdfast_arm('%s')`, tokenOf(installerLock, number))))(t)
	}
	arm(mark)

	// Two migrations may have the script. Django's end by checking their constraints.
	migration := must(db.Begin())(t)
	defer migration.Rollback()
	must(migration.Exec(script + script + "SET CONSTRAINTS ALL IMMEDIATE; SET LOCAL ROLE pg_monitor"))(t)
	// The migration stays open, so any wait for it ends with an error.
	check(t, write(mark))
	arm(mark + 1)
	check(t, write(mark+1))
	check(t, migration.Commit())

	if err := write(mark); sqlgate.RefusalKind(err) != fence.KindStale {
		t.Errorf("a stale write after the migration: %v", err)
	}
	armGuard(t, db, installerLock, mark+2)
	conn := must(db.Conn(t.Context()))(t)
	defer conn.Close()
	must(conn.ExecContext(t.Context(), fmt.Sprintf(`CALL holdfast.holdfast_join('%s', pg_backend_pid())`, tokenOf(installerLock, mark+2))))(t)
	must(conn.ExecContext(t.Context(), `INSERT INTO guarded VALUES (2)`))(t)
	var leftovers int
	check(t, db.QueryRow(`SELECT (SELECT count(*) FROM pg_proc WHERE starts_with(proname, 'holdfast_install_'))
+ (SELECT count(*) FROM pg_trigger WHERE tgname ~ '^holdfast_(guard|gate)' AND tgenabled <> 'A')`).Scan(&leftovers))
	if leftovers != 0 {
		t.Errorf("the commit has left %d steps undone", leftovers)
	}
}

// The gate's steps may wait for seconds, so the engine's must not have stopped renewals by then.
func TestCommitThatWaitsForTheGateLeavesTheEngineFree(t *testing.T) {
	s := newCurrentSite(t)
	s.exec(pgtest.LowerRevision)
	must(s.db.Exec("CREATE TABLE guarded (id int);" + recordedGates(t)["restored"]))(t)
	writer, migration := must(s.db.Begin())(t), must(s.db.Begin())(t)
	must(writer.Exec("LOCK TABLE guarded IN ROW EXCLUSIVE MODE"))(t)
	must(migration.Exec(string(run(t, nil, s.current, "engine", "install", "--print"))))(t)
	committed := make(chan error, 1)
	go func() { committed <- migration.Commit() }()
	const stopsRenewals = `SELECT bool_or(granted AND mode ~ 'Share.*Exclusive|AccessExclusive' AND relation = 'holdfast.holdfast_session'::regclass)
		FROM pg_locks WHERE pid = (SELECT pid FROM pg_locks WHERE NOT granted AND relation = 'guarded'::regclass)`
	var stops sql.NullBool
	testwait.Until(t, "the commit's wait", func() bool {
		return s.db.QueryRow(stopsRenewals).Scan(&stops) == nil && stops.Valid || len(committed) > 0
	})
	check(t, writer.Rollback())
	if err := <-committed; stops.Bool || err != nil && !strings.Contains(err.Error(), "lock timeout") {
		t.Fatalf("renewals were stopped: %t; the commit: %v", stops.Bool, err)
	}
}

// First uses that waited in the database for a migration took a pooler's connections.
func TestFirstUseOfAGateOnlyTriesTheInstallersLock(t *testing.T) {
	db := openDB(t, "pgx", pgtest.Shared(t).Database(t))
	migration := must(db.Begin())(t)
	defer migration.Rollback()
	must(migration.Exec(must(sqlgate.InstallSQL(sqlgate.Config{}))(t)))(t)
	config := sqlgate.Config{Lock: installerLock, Bound: time.Minute, Logger: quiet}
	if _, err := sqlgate.NewPostgres(t.Context(), db, config); err == nil || !strings.Contains(err.Error(), "has not committed") {
		t.Errorf("beside the migration: %v", err)
	}
	check(t, migration.Commit())
	armGuard(t, db, installerLock, mark)
}
