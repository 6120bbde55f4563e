//go:build integration

package pgruns_test

import (
	"database/sql"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"holdfast/gate/sqlgate"
	"holdfast/internal/driver"
	"holdfast/internal/engine/pgruns"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

func TestMain(m *testing.M) { os.Exit(pgtest.Main(m)) }

// A database is seen by a superuser. In its statements, {a} and {b} are two roles without rights.
type database struct {
	pgruns.Store
	t         *testing.T
	dsn, name string
}

func newDatabase(t *testing.T) *database {
	t.Parallel()
	d := &database{t: t, dsn: pgtest.Shared(t).Database(t)}
	d.Store = pgruns.Store{DB: testutil.OpenDB(t, "pgx", d.dsn), Schema: "holdfast"}
	d.name = d.value(`SELECT current_database()`)
	d.exec(`CREATE ROLE {a} LOGIN; CREATE ROLE {b} LOGIN`)
	return d
}

func (d *database) fill(text string) string {
	return strings.NewReplacer("{a}", d.name+"_a", "{b}", d.name+"_b", "{database}", d.name).Replace(text)
}

func (d *database) exec(statements string) {
	d.t.Helper()
	testutil.Must(d.DB.Exec(d.fill(statements)))(d.t)
}

func (d *database) value(query string, args ...any) (value string) {
	d.t.Helper()
	testutil.Check(d.t, d.DB.QueryRow(d.fill(query), args...).Scan(&value))
	return value
}

func (d *database) want(want, query string, args ...any) {
	d.t.Helper()
	if got := d.value(query, args...); got != d.fill(want) {
		d.t.Errorf("%s: got %q, want %q", query, got, d.fill(want))
	}
}

func (d *database) as(role string) pgruns.Store {
	return pgruns.Store{DB: testutil.OpenDB(d.t, "pgx", strings.Replace(d.dsn, "postgres@", d.fill(role)+"@", 1)), Schema: d.Schema}
}

func (d *database) options(jobRoles ...string) pgruns.UpgradeOptions {
	o := pgruns.UpgradeOptions{Gate: testutil.Must(sqlgate.InstallSQL(sqlgate.Config{Schema: d.Schema}))(d.t)}
	for _, role := range jobRoles {
		o.JobRoles = append(o.JobRoles, d.fill(role))
	}
	return o
}

func (d *database) begin(isolation sql.IsolationLevel, statements string) *sql.Tx {
	tx := testutil.Must(d.DB.BeginTx(d.t.Context(), &sql.TxOptions{Isolation: isolation}))(d.t)
	testutil.Must(tx.Exec(statements))(d.t)
	return tx
}

func (d *database) awaitLockWait() {
	testwait.Until(d.t, "a wait for a lock", func() bool {
		return d.value(`SELECT count(*) > 0 FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'`) == "true"
	})
}

// laterRelease returns the script of a release with revision 1000 of the engine and the gate.
func (d *database) laterRelease() string {
	script := pgruns.UpgradeSQL(d.Schema, d.options("{a}"))
	return regexp.MustCompile(`(\$body\$\s+SELECT \d+, )\d+,`).ReplaceAllString(script, "${1}1000,") + `
UPDATE pg_proc SET prosrc = prosrc || '-- later' WHERE proname = 'holdfast_fence';
UPDATE pg_proc SET prosrc = 'SELECT ''{}''::jsonb -- Holdfast gate revision 1000 of ' || (
	SELECT encode(sha256(convert_to(string_agg(body, '' ORDER BY body COLLATE "C"), 'UTF8')), 'hex')
	FROM pg_proc, replace(prosrc, '"holdfast"', '') AS body
	WHERE pronamespace = 'holdfast'::regnamespace AND proname !~ '^holdfast_(gate|guard_saved_options)'
		AND proname <> ALL ((holdfast.holdfast_version()).functions))
WHERE proname = 'holdfast_guard_saved_options'`
}

const (
	// versions changes whenever a function is replaced.
	versions  = `SELECT md5(string_agg(xmin::text, ' ' ORDER BY oid)) FROM pg_proc WHERE starts_with(proname, 'holdfast')`
	revisions = `SELECT concat('engine revision ', (holdfast.holdfast_version()).revision, ', ',
	string_agg(DISTINCT substring(prosrc FROM 'Holdfast (gate revision \d+)'), ', '))
FROM pg_proc WHERE starts_with(proname, 'holdfast')`
	owners = `SELECT string_agg(DISTINCT owner::regrole::text, ' ') FROM (SELECT relname, relowner FROM pg_class UNION SELECT proname, proowner FROM pg_proc) AS o (name, owner)
WHERE starts_with(name, 'holdfast')`
	hasLaterGate = `SELECT strpos(prosrc, '-- later') > 0 FROM pg_proc WHERE proname = 'holdfast_fence'`
	later        = "engine revision 1000, gate revision 1000"
)

func (d *database) wantUsable(want bool) {
	d.t.Helper()
	if got := testutil.Must(d.IsUsable(d.t.Context()))(d.t); got != want {
		d.t.Fatalf("the engine is usable: %t, want %t", got, want)
	}
}

func TestAClientReplacesOnlyUnusableSQL(t *testing.T) {
	d, ctx := newDatabase(t), t.Context()
	testutil.Check(t, d.Install(ctx))
	for _, damage := range []string{
		pgtest.DamageEngine,
		pgtest.LowerRevision,
		`DROP FUNCTION holdfast.holdfast_version`,
		`DROP TABLE holdfast.holdfast_outcome CASCADE`,
		`DROP SEQUENCE holdfast.holdfast_token`,
		`ALTER TABLE holdfast.holdfast_lane DROP CONSTRAINT holdfast_lane_pkey`,
	} {
		d.exec(damage)
		d.wantUsable(false)
		testutil.Check(t, d.Install(ctx))
		d.wantUsable(true)
	}

	d.exec(`UPDATE pg_proc SET prosrc = prosrc || '-- edited' WHERE proname = 'holdfast_begin'`)
	const isEdited = `SELECT strpos(prosrc, '-- edited') > 0 FROM pg_proc WHERE proname = 'holdfast_begin'`
	testutil.Check(t, d.Install(ctx))
	d.want("true", isEdited)
	testutil.Check(t, d.Upgrade(ctx, d.options("{a}")))
	d.want("false", isEdited)
	before := d.value(versions)
	testutil.Check(t, d.Upgrade(ctx, d.options()))
	d.want(before, versions)
}

func TestNoInstallerLowersARevision(t *testing.T) {
	d, ctx := newDatabase(t), t.Context()
	d.exec(d.laterRelease())
	testutil.Check(t, d.Require(ctx))
	testutil.Check(t, d.Upgrade(ctx, d.options()))
	testutil.Check(t, sqlgate.Install(ctx, d.DB, sqlgate.Config{}))
	d.want(later, revisions)
	d.want("true", hasLaterGate)

	// An installer without revisions puts its own function back.
	d.exec(`UPDATE pg_proc SET prosrc = prosrc || '-- older' WHERE proname = 'holdfast_carry'`)
	testutil.Check(t, sqlgate.Install(ctx, d.DB, sqlgate.Config{}))
	d.want("false", `SELECT bool_or(strpos(prosrc, '-- older') > 0) FROM pg_proc`)

	d.exec(pgtest.DamageEngine)
	for _, err := range []error{d.Require(ctx), d.Upgrade(ctx, d.options())} {
		if err == nil || !strings.Contains(err.Error(), "only the later release") {
			t.Errorf("the repair of a later revision: %v", err)
		}
	}
}

// A migration above read committed has its snapshot from before the later release's commit.
func TestWaitingInstallerLowersNoRevision(t *testing.T) {
	for _, isolation := range []sql.IsolationLevel{sql.LevelReadCommitted, sql.LevelRepeatableRead} {
		for _, installer := range []string{"engine", "gate"} {
			t.Run(fmt.Sprint(installer, " at ", isolation), func(t *testing.T) {
				d := newDatabase(t)
				testutil.Check(t, d.Upgrade(t.Context(), d.options("{a}")))
				// Both installers must find something to replace.
				d.exec(pgtest.LowerRevision)
				d.exec(`UPDATE pg_proc SET prosrc = prosrc || ' ' WHERE proname = 'holdfast_fence'`)
				script := pgruns.UpgradeSQL(d.Schema, d.options())
				if installer == "gate" {
					script = d.options().Gate
				}
				first, second := d.begin(sql.LevelDefault, d.laterRelease()), d.begin(isolation, `SELECT`)
				done := make(chan error)
				go func() {
					_, err := second.Exec(script)
					done <- err
				}()
				d.awaitLockWait()
				testutil.Check(t, first.Commit())
				testutil.Check(t, <-done)
				testutil.Check(t, second.Commit())
				d.want(later, revisions)
				d.want("true", hasLaterGate)
			})
		}
	}
}

// Clients queue behind an installer's wait for a table, so that must be short.
func TestRepairGivesWayToClients(t *testing.T) {
	d, ctx := newDatabase(t), t.Context()
	testutil.Check(t, d.Install(ctx))
	d.exec(pgtest.DamageEngine)
	client := d.begin(sql.LevelDefault, `DELETE FROM holdfast.holdfast_outcome`)
	if err := d.Upgrade(ctx, d.options()); driver.KindOf(err) != driver.Busy {
		t.Fatalf("got %v", err)
	}
	d.wantUsable(false)
	testutil.Check(t, client.Commit())
	testutil.Check(t, d.Upgrade(ctx, d.options()))
	d.wantUsable(true)
}

func TestRoleNamesStayText(t *testing.T) {
	d := newDatabase(t)
	o := d.options()
	for _, name := range []string{`x"; DROP SCHEMA holdfast; --`, `it's $install$ @ {{gate}} %s \ :a`, "Größe,\n😀", "PUBLIC", "current_user"} {
		d.exec(`CREATE ROLE ` + pgx.Identifier{name}.Sanitize())
		o.JobRoles = append(o.JobRoles, name)
	}
	o.ReadRoles = o.JobRoles
	d.exec(`ALTER DATABASE {database} SET standard_conforming_strings = off`)
	testutil.Check(t, d.as("postgres").Upgrade(t.Context(), o))
	const mayWrite = `SELECT has_table_privilege($1::name, 'holdfast.holdfast_outcome', 'INSERT')`
	for _, name := range o.JobRoles {
		d.want("true", mayWrite, name)
	}
	d.want("false", mayWrite, d.fill("{a}"))
	for _, name := range []string{"public", "nobody"} {
		if err := d.Upgrade(t.Context(), d.options(name)); driver.KindOf(err) != driver.Invalid || !strings.Contains(err.Error(), name) {
			t.Errorf("role %s: %v", name, err)
		}
	}
}

func TestRefusalsSayWhoMustRunWhat(t *testing.T) {
	d, ctx := newDatabase(t), t.Context()
	a, b := d.as("{a}"), d.as("{b}")
	refused := func(s pgruns.Store, want string) {
		t.Helper()
		const state = `SELECT md5(concat((SELECT array_agg(p::text ORDER BY oid) FROM pg_proc AS p WHERE starts_with(proname, 'holdfast')),
	(SELECT array_agg(concat(oid, relacl) ORDER BY oid) FROM pg_class WHERE starts_with(relname, 'holdfast'))))`
		before := d.value(state)
		if err := s.Upgrade(ctx, d.options("{b}")); driver.KindOf(err) != driver.Denied || !strings.Contains(err.Error(), d.fill(want)) {
			t.Errorf("got %v, want %q", err, d.fill(want))
		}
		d.want(before, state)
	}
	refused(a, "as postgres, run: holdfast engine install --job-role {b}")
	d.exec(`CREATE SCHEMA holdfast`)
	refused(a, "as postgres, run: GRANT USAGE, CREATE ON SCHEMA holdfast TO {a}")
	d.exec(`GRANT USAGE, CREATE ON SCHEMA holdfast TO {a}`)
	refused(a, "as postgres, run: GRANT USAGE ON SCHEMA holdfast TO {b}")
	testutil.Check(t, a.Install(ctx))
	refused(b, "as {a}, run: holdfast engine install --job-role {b}")
	d.exec(`GRANT USAGE, CREATE ON SCHEMA holdfast TO {b}`)
	d.exec(`ALTER TABLE holdfast.holdfast_outcome OWNER TO {b}`)
	refused(a, "GRANT {b} TO {a}, run: holdfast engine install")
	d.exec(`GRANT {b} TO {a}`)
	testutil.Check(t, a.Upgrade(ctx, d.options("{b}")))
}

func TestNewObjectsFollowTheOlderOnes(t *testing.T) {
	const unreadable = `SELECT count(*) FROM pg_class WHERE starts_with(relname, 'holdfast') AND relkind IN ('r', 'S') AND NOT has_table_privilege('{b}', oid, 'SELECT')`
	for _, first := range []string{"engine", "gate"} {
		t.Run(first, func(t *testing.T) {
			d, ctx := newDatabase(t), t.Context()
			d.exec(`GRANT CREATE ON DATABASE {database} TO {a}`)
			if a := d.as("{a}"); first == "gate" {
				testutil.Check(t, sqlgate.Install(ctx, a.DB, sqlgate.Config{}))
			} else {
				testutil.Check(t, a.Install(ctx))
				d.exec(`DROP TABLE holdfast.holdfast_outcome CASCADE`)
			}
			d.exec(`GRANT SELECT ON ALL TABLES IN SCHEMA holdfast TO {b}; GRANT SELECT ON ALL SEQUENCES IN SCHEMA holdfast TO {b}`)
			testutil.Check(t, d.Upgrade(ctx, d.options("{a}")))
			d.want("{a}", owners)
			d.want("0", unreadable)
			d.want("false", `SELECT has_table_privilege('{b}', 'holdfast.holdfast_outcome', 'INSERT')`)
		})
	}
}

func TestUpgradeInAnApplicationsSchema(t *testing.T) {
	d := newDatabase(t)
	d.Schema = "select"
	d.exec(`CREATE SCHEMA "select"; CREATE TABLE "select".salary ()`)
	o := d.options("{a}")
	o.ReadRoles = []string{d.fill("{b}")}
	testutil.Check(t, d.Upgrade(t.Context(), o))
	testutil.Check(t, d.Upgrade(t.Context(), o))
	testutil.Check(t, d.as("{a}").Require(t.Context()))
	testutil.Must(d.as("{b}").Names(t.Context(), "", "", 1))(t)
	d.exec(`CREATE TABLE "select".later ()`)
	d.want("false", `SELECT bool_or(has_table_privilege(r, t, 'SELECT')) FROM unnest(ARRAY['{a}', '{b}']) AS r, unnest(ARRAY['"select".salary', '"select".later']) AS t`)
}

func TestUpgradeAddsNothingToAPublication(t *testing.T) {
	d := newDatabase(t)
	d.exec(`CREATE PUBLICATION everything FOR ALL TABLES`)
	if err := d.Upgrade(t.Context(), d.options()); err == nil || !strings.Contains(err.Error(), "on each subscriber first") {
		t.Errorf("got %v", err)
	}
	d.want("true", `SELECT to_regnamespace('holdfast') IS NULL`)
}

func TestFirstUseBesideAnotherRolesGate(t *testing.T) {
	d, ctx := newDatabase(t), t.Context()
	d.exec(`GRANT CREATE ON DATABASE {database} TO {a}`)
	testutil.Check(t, sqlgate.Install(ctx, d.as("{a}").DB, sqlgate.Config{}))
	testutil.Check(t, d.Install(ctx))
	d.want("postgres", `SELECT relowner::regrole::text FROM pg_class WHERE relname = 'holdfast_request'`)
}

// Programs repeat the gate's install at each start, also where only migrations may run DDL.
func TestGateWithoutARevisionGetsNoDDL(t *testing.T) {
	d, ctx := newDatabase(t), t.Context()
	testutil.Check(t, sqlgate.Install(ctx, d.DB, sqlgate.Config{}))
	d.want("true", `SELECT strpos(prosrc, 'gate revision') > 0 FROM pg_proc WHERE proname = 'holdfast_guard_saved_options'`)
	d.exec(`UPDATE pg_proc SET prosrc = split_part(prosrc, ' --', 1) WHERE proname = 'holdfast_guard_saved_options';
CREATE FUNCTION forbid() RETURNS event_trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'only migrations may do that'; END$$;
CREATE EVENT TRIGGER forbid ON ddl_command_start EXECUTE FUNCTION forbid()`)
	testutil.Check(t, sqlgate.Install(ctx, d.DB, sqlgate.Config{}))
}
