// Package mysqlsetup finds the gate of a database of MySQL or MariaDB.
package mysqlsetup

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
)

// Suffix makes the name of a database that is only for the gate of another. Some migration
// tools refuse to begin in a database that has any table or procedure.
const Suffix = "_holdfast"

// Locate returns the database that has the gate of the named one, or should get it.
func Locate(ctx context.Context, query func(context.Context, string, ...any) *sql.Row, name string) (gate string, err error) {
	err = query(ctx, fmt.Sprintf(`SELECT IF(EXISTS (SELECT 1 FROM information_schema.SCHEMATA WHERE schema_name = _utf8mb4 x'%[2]x')
AND NOT EXISTS (SELECT 1 FROM information_schema.TABLES WHERE table_schema = _utf8mb4 x'%[1]x' AND table_name = 'holdfast_gate'), x'%[2]x', x'%[1]x')`, name, name+Suffix)).Scan(&gate)
	return gate, err
}

// Quote returns a name as an identifier.
func Quote(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }

// BackupNotice says what a new gate among the tables of the named database means for its users.
func BackupNotice(name string) string {
	return fmt.Sprintf(`the gate's procedures are now in database %q, so a backup with mysqldump --routines needs the right to read them, `+
		`and loading it as another user needs SUPER; to avoid that, and trouble with Flyway, dbmate or Alembic, `+
		`move the gate to database %q: see "A separate database" in docs/gates/mysql.md`, name, name+Suffix)
}
