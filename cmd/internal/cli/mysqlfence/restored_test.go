//go:build integration

package mysqlfence

import (
	"fmt"
	"strings"
	"testing"

	"holdfast/internal/testkit/mariatest"
	"holdfast/internal/testkit/testutil"
)

// MariaDB lists a connection as Busy, and without its database, while another thread holds that
// connection's mutex. No statement makes this last, so a table stands in for the process list.
func TestBusyConnectionMayBeUnrecorded(t *testing.T) {
	server := testutil.Must(mariatest.Start())(t)
	t.Cleanup(func() { testutil.Check(t, server.Stop()) })
	db := testutil.OpenDB(t, "mysql", server.Database(t))
	db.SetMaxOpenConns(1)
	for _, statement := range []string{
		`SET @holdfast_started = 'now'`,
		`CREATE TABLE holdfast_gate_connection AS SELECT 1005 AS conn, 'now' AS started`,
		`CREATE TABLE process_list (id bigint PRIMARY KEY, db varchar(64), command varchar(16))`,
		`INSERT INTO process_list VALUES (1001, 'shop', 'Query'), (1002, NULL, 'Busy'), (1003, 'shop', 'Sleep'), (1004, 'other', 'Query'), (1005, NULL, 'Busy')`,
	} {
		testutil.Must(db.ExecContext(t.Context(), statement))(t)
	}
	query := strings.ReplaceAll(unrecordedSQL, "information_schema.PROCESSLIST", "process_list")
	for previous, want := range map[string]string{"": "1001,1002", "1002,1003": "1002", "1001": "1001"} {
		var got string
		testutil.Check(t, db.QueryRowContext(t.Context(), fmt.Sprintf(query, "shop", previous)).Scan(&got))
		if got != want {
			t.Errorf("after %q, the suspects are %q, want %q", previous, got, want)
		}
	}
}
