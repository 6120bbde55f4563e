//go:build integration

package commandtest

import "testing"

// Without a binary log, the scope cannot see a write that returns rows. It must still roll that back.
func TestMySQLScopeCommitsNoDryRunWithoutABinaryLog(t *testing.T) {
	const program = `
import contextlib, sys
from mysql_scope import connect, gate, holdfast, new_token

connection = connect("pymysql")
cursor = connection.cursor()
cursor.execute("SET sql_log_bin = 0")
with contextlib.suppress(holdfast.Invalid), gate.job(connection, new_token(sys.argv[1])):
    cursor.execute("SELECT emptied()")
    print("has deleted")
`
	onBoth(t, func(s *mysqlShop) {
		s.install()
		s.exec("GRANT /*M! BINLOG ADMIN */ /*!80014 SESSION_VARIABLES_ADMIN */ ON *.* TO " + s.name)
		s.exec("INSERT INTO item VALUES (1); CREATE FUNCTION emptied() RETURNS int BEGIN DELETE FROM item; RETURN 1; END")
		s.start(python, "-c", program, s.name).expect(0, "has deleted")
		s.want("SELECT COUNT(*) FROM item", "1")
	})
}
