//go:build integration

package compat

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testbin"
)

func installEngine(t *testing.T, binary, dsn string, flags ...string) {
	t.Helper()
	run(t, nil, append([]string{binary, "engine", "install", "--engine", dsn}, flags...)...)
}

// installEverything also adds the gate.
func installEverything(t *testing.T, binary, dsn string) {
	installEngine(t, binary, dsn, "--job-role", "postgres")
}

// definitions returns a dump of the schema's definitions, without what differs between dumps or
// belongs to a table's guard.
func definitions(t *testing.T, dsn string) string {
	dump := string(run(t, nil, "pg_dump", "--schema-only", "--no-acl", "--schema", "holdfast", dsn))
	return regexp.MustCompile(`(?m)^\\(un)?restrict .*`).ReplaceAllString(dump, "")
}

func wantDefinitions(t *testing.T, dsn, want string) {
	t.Helper()
	if got := definitions(t, dsn); got != want {
		dir := t.TempDir()
		writeFiles(t, dir, map[string]string{"want": want, "got": got})
		diff, _ := exec.Command("diff", "-u", dir+"/want", dir+"/got").Output() // it fails if they differ
		t.Errorf("the definitions differ:\n%s", diff)
	}
}

// freshDefinitions returns those of a new database.
func freshDefinitions(t *testing.T, binary string) string {
	dsn := pgtest.Shared(t).Database(t)
	installEverything(t, binary, dsn)
	return definitions(t, dsn)
}

// engineDatabase has the most that the release's fixtures have of the engine.
func (r release) engineDatabase(t *testing.T) string {
	name := "pglock"
	if r.has(withEngineJobs) {
		name = "pglock-jobs"
	} else if r.has(withEngineRuns) {
		name = "pglock-runs"
	}
	return r.withFixture(name+".pgdump").fixturePostgres(t, name, nil)
}

// runPrintedScript runs the script that the release's "gate sql install" has printed.
func (r release) runPrintedScript(t *testing.T, dsn string) {
	path := r.withFixture("installer.sql").path("installer.sql")
	script := append([]byte("CREATE TABLE IF NOT EXISTS guarded (id int);\n"), must(os.ReadFile(path))(t)...)
	run(t, script, "psql", "--no-psqlrc", "--set", "ON_ERROR_STOP=1", dsn)
}

// revisedBodies returns the bodies of the functions that name a revision, by their signatures and revisions.
func revisedBodies(t *testing.T, dsn string) map[string]string {
	rows := must(openDB(t, "pgx", dsn).Query(`SELECT concat(oid::regprocedure, ' of ', revision), prosrc
FROM pg_proc, substring(prosrc FROM '-- Holdfast \w+ revision \d+') AS revision WHERE revision IS NOT NULL`))(t)
	defer rows.Close()
	bodies := map[string]string{}
	for rows.Next() {
		var name, body string
		check(t, rows.Scan(&name, &body))
		bodies[name] = body
	}
	check(t, rows.Err())
	return bodies
}

func TestEngineInstallGivesFreshDefinitions(t *testing.T) {
	current := testbin.Holdfast(t)
	fresh := freshDefinitions(t, current)
	eachRelease(t, func(t *testing.T, r release) {
		dsn := r.engineDatabase(t)
		r.runPrintedScript(t, dsn)
		released := revisedBodies(t, dsn)
		if !lastOldEngine.has(r) {
			wantRaisedRevision(t, dsn)
		}
		migrate(t, dsn)
		wantDefinitions(t, dsn, fresh)
		for name, body := range revisedBodies(t, dsn) {
			if before, found := released[name]; found && before != body {
				t.Errorf("%s differs from the release's: raise the revision", name)
			}
		}
	})
}

// A role that guards its own tables cannot replace the gate's functions. Its installer fails if
// they differ from its own, even by a comment.
func TestOtherRolesInstallersSurviveTheUpgrade(t *testing.T) {
	withLastRelease(t, testOtherRolesInstallersSurviveTheUpgrade)
}

func testOtherRolesInstallersSurviveTheUpgrade(t *testing.T, r release) {
	current, dsn := testbin.Holdfast(t), pgtest.Shared(t).Database(t)
	db, role := openDB(t, "pgx", dsn), ""
	check(t, db.QueryRow(`SELECT current_database()`).Scan(&role))
	run(t, nil, r.binary(t), "gate", "sql", "install", "--dsn", dsn)
	must(db.Exec(fmt.Sprintf(`CREATE ROLE %[1]s LOGIN; CREATE TABLE guarded (id int); ALTER TABLE guarded OWNER TO %[1]s;
GRANT USAGE ON SCHEMA holdfast TO %[1]s; GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO %[1]s`, role)))(t)
	guard := func(binary string) {
		run(t, nil, binary, "gate", "sql", "install", "--table", "guarded", "--lock", "a", "--dsn", strings.Replace(dsn, "postgres@", role+"@", 1))
	}
	guard(r.binary(t))
	installEngine(t, current, dsn)
	guard(r.binary(t))
	guard(current)
	if !strings.Contains(definitions(t, dsn), "-- Holdfast gate revision ") {
		t.Error("the gate names no revision")
	}
}

// quietRun runs a command that must succeed and print nothing but want.
func quietRun(ctx context.Context, binary, dsn, args, want string) error {
	cmd := exec.CommandContext(ctx, binary, strings.Fields(args)...)
	cmd.Env = append(proc.Environ(), "HOLDFAST_ENGINE="+dsn, "DATABASE_URL="+dsn)
	if out, err := cmd.CombinedOutput(); err != nil || string(out) != want {
		return fmt.Errorf("%s: %v: %q", args, err, out)
	}
	return nil
}

func TestClientsChangeNothingThatIsUsable(t *testing.T) {
	current, dsn := testbin.Holdfast(t), pgtest.Shared(t).Database(t)
	installEverything(t, current, dsn)
	const differ = `UPDATE pg_proc SET prosrc = prosrc || '-- older'
WHERE proname = ANY ((holdfast.holdfast_version()).functions)`
	must(openDB(t, "pgx", dsn).Exec(differ))(t)
	released := definitions(t, dsn)
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"job": `psql "$DATABASE_URL" -Atc "SELECT 'ran'"`})
	for _, flags := range []string{"", "--once-for k --max-hold 1h", "--schedule @yearly --no-wait", "--fence DATABASE_URL"} {
		check(t, quietRun(t.Context(), current, dsn, "run new "+flags+" -- sh "+dir+"/job", "ran\n"))
	}
	check(t, quietRun(t.Context(), current, dsn, "job check new", ""))
	wantDefinitions(t, dsn, released)
}

// PostgreSQL 18 names its NOT NULL constraints, and a renamed table keeps those names.
func TestEngineUpgradesOnTheNewestPostgreSQL(t *testing.T) {
	pgtest.RepeatOnNewest(t, "TestEngineInstallGivesFreshDefinitions", "TestSwitchToALogicalReplica",
		"TestMigrationOfAReplicatedEngine", "TestMigrationOfAnEmptyReplicatedEngine")
}
