package gatecmd

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgtype"
	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/gate/sqlgate"
)

const (
	stateNoPrivilege = "42501"
	stateLockTimeout = "55P03"
)

// queryStrings returns the only column of a query.
func queryStrings(ctx context.Context, d gateopen.Database, query string, args ...any) (values []string, err error) {
	err = d.DB.QueryRowContext(ctx, "SELECT ARRAY("+query+")", args...).Scan(pgtype.NewMap().SQLScanner(&values))
	return values, err
}

// installFunctions installs or upgrades the schema for gate init, and records --slots.
func installFunctions(cmd *cobra.Command, d gateopen.Database, target *gateopen.Flags) error {
	if err := sqlgate.Install(cmd.Context(), d.DB, sqlgate.Config{Schema: d.Schema}); err != nil {
		return err
	}
	fmt.Fprintln(cmd.ErrOrStderr(), takeoverNote)
	if target.Slots == 1 {
		return nil
	}
	_, err := d.DB.ExecContext(cmd.Context(), `SELECT `+d.Name("holdfast_guard_configure")+`($1, $2,
	EXISTS (SELECT FROM `+d.Name("holdfast_guard_lock")+` WHERE lock = $1 AND shared))`, target.Config.Lock, target.Slots)
	return err
}

// disabledGuards lists the tables whose guard does not fire in ordinary sessions.
func disabledGuards(ctx context.Context, g gateopen.Gate) ([]string, error) {
	pg, ok := g.(gateopen.PostgresGate)
	if !ok {
		return nil, nil
	}
	return queryStrings(ctx, pg.Database, `SELECT DISTINCT t.tgrelid::regclass::text
FROM pg_trigger AS t JOIN pg_proc AS p ON p.oid = t.tgfoid JOIN pg_namespace AS n ON n.oid = p.pronamespace
WHERE n.nspname = $1 AND t.tgname IN ('holdfast_guard', 'holdfast_guard_all') AND t.tgenabled IN ('D', 'R') ORDER BY 1`, pg.Database.Schema)
}
