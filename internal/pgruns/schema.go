// Package pgruns has the SQL of the PostgreSQL engine. It installs the tables, and reads them
// without a session. README.md describes the files.
package pgruns

import (
	"context"
	"database/sql"
	"embed"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"holdfast/internal/pgsetup"
)

//go:embed schema query
var files embed.FS

// SQL returns the text of an embedded file, such as "query/runs".
func SQL(name string) string {
	text, err := files.ReadFile(name + ".sql")
	if err != nil {
		panic(err) // the names are constants
	}
	return string(text)
}

// InSchema fills a schema in for the @ of a text. The schema may be a keyword.
func InSchema(text, schema string) string { return strings.ReplaceAll(text, "@", `"`+schema+`"`) }

// Version is the only version of the tables that released clients accept.
const Version = 2

// A Part is a set of objects that are installed together.
type Part struct {
	Objects int    // how many it has
	Prefix  string // of their names
	count   string // the file that counts them
	script  func(existing int, complete bool) string
}

// The parts, each of which needs those before it. Released clients count the objects with the
// prefixes of Locks and Runs, so these must get no further ones.
var (
	Locks = Part{21, "holdfast_lock", "query/objects", locksScript}
	Runs  = Part{11, "holdfast_run", "query/objects", runsScript}
	Jobs  = Part{35, "holdfast_job", "query/job_objects", jobsScript}
)

// CreateMissing returns a statement that creates those objects of a file that do not exist.
func CreateMissing(name string) string {
	return "DO $do$ BEGIN\n" + pgsetup.SkipExisting(SQL(name)) + "END $do$;\n"
}

func locksScript(existing int, complete bool) string {
	script := SQL("schema/namespace")
	if !complete { // only their owner may even try
		script += CreateMissing("schema/locks")
	}
	if existing > 0 {
		script += SQL("schema/domain_repair")
	}
	return script + SQL("schema/domain")
}

func runsScript(_ int, complete bool) string {
	if complete {
		return "SELECT"
	}
	return CreateMissing("schema/runs") + SQL("schema/runs_rights")
}

func jobsScript(_ int, complete bool) string {
	if complete {
		return "SELECT"
	}
	// The triggers come late, because keepalives wait from then until the commit.
	return SQL("schema/jobs_begin") + CreateMissing("schema/jobs") + CreateMissing("schema/jobs_status") + CreateMissing("schema/jobs_revoke") +
		SQL("schema/jobs_adopt") + CreateMissing("schema/jobs_triggers") + SQL("schema/jobs_rights")
}

// Count returns how many objects of a part exist.
func (s Store) Count(ctx context.Context, p Part) (n int, err error) {
	err = s.DB.QueryRowContext(ctx, SQL(p.count), pgx.QueryExecModeExec, s.Schema, p.Prefix).Scan(&n)
	return n, err
}

// Install creates the missing objects of a part, which another client may have done meanwhile.
func (s Store) Install(ctx context.Context, p Part) error {
	tx, err := s.DB.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadCommitted})
	if err != nil {
		return err
	}
	defer tx.Rollback() // ErrTxDone after a commit
	if _, err := tx.ExecContext(ctx, SQL("schema/begin")); err != nil {
		return err
	}
	var existing, restorer int
	err = tx.QueryRowContext(ctx, `SELECT (`+SQL(p.count)+`), (`+pgsetup.Restorer+`)`, pgx.QueryExecModeExec, s.Schema, p.Prefix).Scan(&existing, &restorer)
	if err != nil {
		return err
	}
	complete := existing >= p.Objects
	if existing > 0 && !complete && restorer != 0 {
		return fmt.Errorf("they are incomplete, and session %d may be restoring them: %w", restorer, pgsetup.ErrRestoring)
	}
	if err := pgsetup.Create(ctx, tx, InSchema(p.script(existing, complete), s.Schema), pgx.QueryExecModeExec); err != nil {
		return err
	}
	err = tx.Commit()
	if err == nil && p.Prefix == Locks.Prefix && existing == 0 && s.Created != nil {
		s.Created()
	}
	return err
}
