package mysqlsetup

import (
	"context"
	"database/sql"
)

// ReadsPromises reports whether the named arming procedure can be called, and knows a relay's promises.
// Its revision does not tell that, and the server hides its text from most users.
func ReadsPromises(ctx context.Context, conn *sql.Conn, procedure string) (reads bool) {
	for _, statement := range []string{"SET @holdfast_reads_promises = FALSE", "CALL " + procedure + "(NULL, 'probe')"} {
		if _, err := conn.ExecContext(ctx, statement); err != nil {
			return false
		}
	}
	return conn.QueryRowContext(ctx, "SELECT @holdfast_reads_promises").Scan(&reads) == nil && reads
}
