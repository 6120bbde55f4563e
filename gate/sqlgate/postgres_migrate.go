package sqlgate

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// migration returns the statements that create, upgrade or repair the objects in
// a quoted schema and then call one of its functions. Objects named holdfast_gate*
// and the signatures of released functions never change: older programs check the
// former and replace the latter.
func migration(schema, call string) string {
	return fmt.Sprintf("SELECT pg_advisory_xact_lock(%d);\n%s%s%sSELECT %s.%s;\n",
		int64(createLock), gateText(schema), inSchema(enableTriggers, schema), guardFunctions(schema), schema, call)
}

// migrate runs a migration in one transaction. Only its waits for locks are
// limited, since an upgrade reads every row-guarded table.
func migrate(ctx context.Context, db *sql.DB, text string) error {
	tx, err := db.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadCommitted})
	if err != nil {
		return err
	}
	defer tx.Rollback() // ErrTxDone after a commit
	if _, err := tx.ExecContext(ctx, patient+"SELECT "+durably+", "+shorter("idle_in_transaction_session_timeout", "'10s'")+";\n"+text); err != nil {
		return err
	}
	if err = tx.Commit(); err != nil && uncertain(err) {
		return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
	}
	return err
}

// enableTriggers restores ENABLE ALWAYS, which pg_restore --disable-triggers turns
// into a plain ENABLE, on the tables that this role owns.
const enableTriggers = `DO $holdfast$
DECLARE
	t record;
BEGIN
	FOR t IN SELECT g.tgname, g.tgrelid::regclass AS target
		FROM pg_trigger AS g JOIN pg_proc AS p ON p.oid = g.tgfoid JOIN pg_class AS c ON c.oid = g.tgrelid
		WHERE p.pronamespace = to_regnamespace(rtrim('@.', '.')) AND starts_with(p.proname, 'holdfast_') AND pg_has_role(c.relowner, 'USAGE')
		AND (g.tgenabled = 'O' OR g.tgenabled <> 'A' AND starts_with(c.relname, 'holdfast_'))
	LOOP
		EXECUTE format('ALTER TABLE %s ENABLE ALWAYS TRIGGER %I', t.target, t.tgname);
	END LOOP;
END
$holdfast$;
`

var routine = regexp.MustCompile(`(?s)CREATE OR REPLACE (?:FUNCTION|PROCEDURE) "\w+"\.(\w+)\(.*?\$body\$(.*?)\$body\$`)

// guardFunctions installs the functions that all guards share, unless they are up
// to date: only their owner may replace them, and other roles guard tables too.
func guardFunctions(schema string) string {
	text := inSchema(guardSchema+rowsSchema+commitSchema, schema)
	bodies := map[string]string{}
	for _, m := range routine.FindAllStringSubmatch(text, -1) {
		bodies[m[1]] = m[2]
	}
	names := slices.Sorted(maps.Keys(bodies))
	sum := sha256.New()
	for _, name := range names {
		sum.Write([]byte(bodies[name]))
	}
	return fmt.Sprintf(`DO $holdfast$
BEGIN
IF to_regclass('%[1]s.holdfast_guard_lock') IS NOT NULL AND to_regclass('%[1]s.holdfast_guard_carried') IS NOT NULL
	AND (SELECT encode(sha256(convert_to(string_agg(prosrc, '' ORDER BY proname), 'UTF8')), 'hex') FROM pg_proc
	WHERE pronamespace = to_regnamespace('%[1]s') AND proname = ANY ('{%[2]s}')) = '%[3]x' THEN
	RETURN;
END IF;
%[4]s%[5]s
EXCEPTION WHEN insufficient_privilege THEN
	RAISE EXCEPTION 'holdfast: cannot create or upgrade the functions in schema %[1]s (%%): install once as their owner or as a superuser', SQLERRM USING ERRCODE = SQLSTATE;
END
$holdfast$;
`, schema, strings.Join(names, ","), sum.Sum(nil), text, inSchema(adoptRowMarks, schema))
}

// adoptRowMarks upgrades row guards whose marks were kept in the rows alone. It
// copies the marks to the gate's tables, where the commit check reads them, and
// gives the table's writers the rights that the check needs.
const adoptRowMarks = `
DECLARE
	t record;
	writer text;
BEGIN
	FOR t IN SELECT g.tgrelid::regclass AS target, substring(p.prosrc FROM 'NEW[.]((?:"[^"]*")+|[^ ]+) := ') AS mark
		FROM pg_trigger AS g JOIN pg_proc AS p ON p.oid = g.tgfoid
		WHERE p.pronamespace = to_regnamespace(rtrim('@.', '.')) AND starts_with(p.proname, 'holdfast_row_')
		AND g.tgname = 'holdfast_guard' AND g.tgparentid = 0 AND strpos(p.prosrc, 'holdfast_guard_defer') = 0
	LOOP
		EXECUTE format('LOCK TABLE %s IN SHARE MODE', t.target);
		EXECUTE format($copy$
			WITH marks AS (
				SELECT DISTINCT ON (k.lock) k.lock, k.domain, k.slot, k.number, r.%1$s AS token FROM %2$s AS r, @.holdfast_guard_parse(r.%1$s) AS k
				WHERE r.%1$s IS NOT NULL AND k.lock IS NOT NULL ORDER BY k.lock, k.number DESC
			), gates AS (
				INSERT INTO @.holdfast_gate AS g SELECT lock, domain FROM marks ON CONFLICT (lock) DO UPDATE SET active = excluded.active WHERE g.active = ''
			)
			INSERT INTO @.holdfast_gate_mark AS m SELECT *, now(), 'upgrade' FROM marks ON CONFLICT (lock, domain, slot)
			DO UPDATE SET number = excluded.number, token = excluded.token, raised_at = excluded.raised_at, raised_by = excluded.raised_by WHERE m.number < excluded.number
		$copy$, t.mark, t.target);
		FOR writer IN SELECT DISTINCT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END
			FROM (SELECT coalesce(relacl, acldefault('r', relowner)) FROM pg_class WHERE oid = t.target
				UNION ALL SELECT attacl FROM pg_attribute WHERE attrelid = t.target) AS c (acl), aclexplode(c.acl) AS a
			WHERE a.privilege_type IN ('INSERT', 'UPDATE')
		LOOP
			EXECUTE format('GRANT SELECT, INSERT, UPDATE ON @.holdfast_gate, @.holdfast_gate_mark TO %s', writer);
		END LOOP;
	END LOOP;
END;`

// warnIfOutdated logs a warning if the installed holdfast_carry queues no commit check.
func (g *Postgres) warnIfOutdated(ctx context.Context, conn *sql.Conn) error {
	var outdated bool
	err := conn.QueryRowContext(ctx, `SELECT EXISTS (SELECT FROM pg_proc
WHERE proname = 'holdfast_carry' AND pronamespace = to_regnamespace($1) AND strpos(prosrc, 'holdfast_guard_defer') = 0)`, g.schema).Scan(&outdated)
	if outdated {
		g.log.WarnContext(ctx, "table guards are out of date: run 'holdfast gate sql install' again", "gate", g.guard.Gate, "schema", strings.Trim(g.schema, `"`))
	}
	return err
}
