package mysql

import (
	"context"
	"database/sql"
	"fmt"
	"regexp"
	"strings"

	"holdfast/fence"
	"holdfast/gate/sqlgate/internal/core"
)

// Install implements sqlgate.InstallMySQL.
func Install(ctx context.Context, db *sql.DB) error {
	return migrate(ctx, db, "install the gate", func(conn *sql.Conn) error { return InstallScript().run(ctx, conn) })
}

// migrate calls change with one connection of db.
func migrate(ctx context.Context, db *sql.DB, what string, change func(*sql.Conn) error) error {
	if db == nil {
		return fmt.Errorf("%w: sqlgate: no database", fence.ErrMalformed)
	}
	conn, err := db.Conn(ctx)
	if err == nil {
		err = change(conn)
		core.Release(conn, err)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}

var createdProcedure = regexp.MustCompile(`(?m)^CREATE .*PROCEDURE .*?(holdfast_\w+)\(`)

// define runs a statement, unless it creates a procedure that MySQL already has. That would
// change nothing, but wait for each open transaction that was its connection's first to call it.
func define(ctx context.Context, conn *sql.Conn, statement string) error {
	if m := createdProcedure.FindStringSubmatch(statement); m != nil {
		var exists bool
		err := conn.QueryRowContext(ctx, `SELECT COUNT(*) > 0 FROM information_schema.ROUTINES
WHERE routine_schema = DATABASE() AND routine_name = '`+m[1]+`' AND LOCATE('MariaDB', VERSION()) = 0`).Scan(&exists)
		if err != nil || exists {
			return err
		}
	}
	return core.Exec(ctx, conn, statement)
}

func (s Script) run(ctx context.Context, conn *sql.Conn) error {
	for _, statement := range s {
		if err := define(ctx, conn, statement); err != nil {
			// The script has not restored the session's settings.
			return &core.BrokenConnError{Err: adviseInstaller(err)}
		}
	}
	return nil
}

// hasProcedures reports whether the user can see all of the named procedures.
func hasProcedures(ctx context.Context, conn *sql.Conn, names ...string) (bool, error) {
	var found int
	err := conn.QueryRowContext(ctx, `SELECT COUNT(*) FROM information_schema.ROUTINES
WHERE routine_schema = DATABASE() AND routine_name IN ('`+strings.Join(names, "', '")+`')`).Scan(&found)
	return found == len(names), err
}

// prepare checks the server, and installs the gate if a procedure is missing.
func prepare(ctx context.Context, conn *sql.Conn) error {
	var autocommit bool
	if err := conn.QueryRowContext(ctx, `SELECT @@autocommit`).Scan(&autocommit); err != nil {
		return fmt.Errorf("not a MySQL database, or the query failed: %w", err)
	}
	if !autocommit {
		return core.CannotFence("autocommit is off, so pooled connections can read old marks: add autocommit=1 to the DSN")
	}
	// This comes first, because a user without EXECUTE sees no procedures.
	if err := core.Exec(ctx, conn, `CALL holdfast_check(TRUE)`); err != nil && errorNumber(err) != noProcedure {
		return advise(err)
	}
	complete, err := hasProcedures(ctx, conn, "holdfast_check", "holdfast_judge", "holdfast_carry", "holdfast_seal", "holdfast_evict", "holdfast_arm", "holdfast_move")
	if err != nil || complete {
		return err
	}
	if err := InstallScript().run(ctx, conn); err != nil {
		return fmt.Errorf("install the missing procedures: %w", err)
	}
	return nil
}
