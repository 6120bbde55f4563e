package sqlgate

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"holdfast/fence"
)

// GuardTable installs triggers that refuse INSERT, UPDATE, DELETE, MERGE, COPY and
// TRUNCATE on table, from any client, unless the transaction carries a current token
// for c.Lock. [Postgres.Do] supplies its token; other clients first run SELECT
// holdfast.holdfast_carry('TOKEN'). See docs/gates/postgresql.md.
//
// GuardTable opens and probes the gate described by c, then applies [GuardTableSQL].
// It is idempotent. Call it again to guard a new partition against direct TRUNCATE,
// to change the lock, to upgrade the schema's shared guard functions, or to re-enable
// the triggers after a restore.
//
// It must run as the table's owner. Only the owner or a superuser can bypass the
// guard, by dropping the triggers or altering the table.
func GuardTable(ctx context.Context, db *sql.DB, c Config, table string) error {
	g, err := NewPostgres(ctx, db, c)
	if errors.Is(err, fence.ErrRecord) {
		schema, _ := quotedSchema(c.Schema) // NewPostgres has checked it
		if err = migrate(ctx, db, inSchema(enableTriggers, schema)); err == nil {
			g, err = NewPostgres(ctx, db, c)
		}
	}
	if err != nil {
		return err
	}
	text, err := guardText(g.schema, g.guard, table)
	if err != nil {
		return err
	}
	if err := migrate(ctx, db, text); err != nil {
		if sqlState(err) == stateNoLock {
			err = &fence.UndrainedError{Gate: g.guard.Gate, By: "a transaction that uses the table", Err: err}
		}
		return fmt.Errorf("gate %s: guard table %s: %w", g.guard.Gate, clip(table), err)
	}
	return nil
}

// GuardTableSQL returns the migration of [GuardTable] as a psql script. The script
// also creates the gate's tables if necessary.
func GuardTableSQL(c Config, table string) (string, error) {
	schema, err := quotedSchema(c.Schema)
	if err != nil {
		return "", err
	}
	if c, err = c.complete(); err != nil {
		return "", err
	}
	text, err := guardText(schema, c.guard(), table)
	if err != nil {
		return "", err
	}
	return transaction(text), nil
}

// gateText makes the gate's own tables if there are none.
func gateText(schema string) string {
	return fmt.Sprintf(`DO $holdfast$
BEGIN
	IF to_regnamespace('%[1]s') IS NULL THEN
		CREATE SCHEMA %[1]s;
	END IF;
	IF to_regclass('%[1]s.holdfast_gate') IS NULL THEN
%[2]s	END IF;
END
$holdfast$;
`, schema, strings.TrimPrefix(inSchema(postgresSchema, schema), "\n"))
}

// UnguardTable drops the triggers installed by [GuardTable], if any. Marks and the
// guards of other tables are unaffected.
func UnguardTable(ctx context.Context, db *sql.DB, schema, table string) error {
	quoted, err := quotedSchema(schema)
	if err != nil {
		return err
	}
	text, err := UnguardTableSQL(schema, table)
	if err != nil {
		return err
	}
	var there bool
	if err := db.QueryRowContext(ctx, `SELECT to_regprocedure($1) IS NOT NULL`, quoted+".holdfast_guard_remove(regclass)").Scan(&there); err != nil || !there {
		return err // no table was ever guarded here
	}
	_, err = db.ExecContext(ctx, text)
	return err
}

// UnguardTableSQL returns the migration of [UnguardTable] as a psql script.
func UnguardTableSQL(schema, table string) (string, error) {
	schema, err := quotedSchema(schema)
	if err != nil {
		return "", err
	}
	name, err := literal("table", table)
	return transaction(fmt.Sprintf("SELECT %s.holdfast_guard_remove(%s);\n", schema, name)), err
}

func transaction(text string) string {
	return "BEGIN;\n" + patient + "SET LOCAL idle_in_transaction_session_timeout = '10s';\n" + text + "COMMIT;\n"
}

// patient limits how long a migration that waits for the table holds up its
// writers.
const patient = "SET LOCAL lock_timeout = '3s';\n"

// guardText is the migration of GuardTable.
func guardText(schema string, guard fence.Guard, table string) (string, error) {
	name, err := literal("table", table)
	if err != nil {
		return "", err
	}
	lock, err := literal("lock", guard.Lock)
	if err != nil {
		return "", err
	}
	return migration(schema, fmt.Sprintf("holdfast_guard_install(%s, %s, %d, %t)", name, lock, guard.Slots, guard.Shared)), nil
}

// literal quotes a text for the server, whatever standard_conforming_strings is.
func literal(what, text string) (string, error) {
	if text == "" || strings.ContainsRune(text, 0) {
		return "", fmt.Errorf("%w: sqlgate: the %s is %q: want a name", fence.ErrMalformed, what, clip(text))
	}
	quoted := "'" + strings.ReplaceAll(text, "'", "''") + "'"
	if strings.Contains(text, `\`) {
		quoted = " E" + strings.ReplaceAll(quoted, `\`, `\\`)
	}
	return quoted, nil
}

// RefusalKind is like [fence.KindOf] for a server error from writing to a guarded
// table or committing. It returns [fence.KindNone] for other errors, and for a valid
// token that is not yet armed; in that case, arm it and restart the transaction.
func RefusalKind(err error) fence.Kind {
	switch sqlState(err) {
	case stateNoToken, "ZHF11":
		return fence.KindMalformed
	case "ZHF12":
		return fence.KindDomain
	case "ZHF13":
		return fence.KindLock
	case "ZHF14":
		return fence.KindSlot
	case "ZHF15", stateRefused:
		return fence.KindStale
	case "ZHF16":
		return fence.KindFork
	case "ZHF17":
		return fence.KindShared
	case "ZHF18":
		return fence.KindRevocation
	case "ZHF21":
		return fence.KindExpired
	case "ZHF20":
		return fence.KindRecord
	}
	return fence.KindNone
}
