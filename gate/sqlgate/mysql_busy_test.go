//go:build integration

package sqlgate_test

import (
	"fmt"
	"strings"
	"testing"

	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/testwait"
)

// MariaDB lists a connection as Busy, and without its database, while another thread holds that
// connection's mutex. No statement makes this last, so the gate reads the process list through a
// view, which shows the connections in the table busy that way.
const busyProcessList = `CREATE SQL SECURITY INVOKER VIEW process_list AS
SELECT id, user, time, state, IF(conn IS NULL, db, NULL) AS db, IF(conn IS NULL, command, 'Busy') AS command, IF(conn IS NULL, info, NULL) AS info
FROM information_schema.PROCESSLIST LEFT JOIN busy ON conn = id`

func newBusyShop(t *testing.T) *mysqlShop {
	s := emptyShop(t, mariaFlavour.shared(t))
	s.exec(`CREATE TABLE busy (conn bigint PRIMARY KEY)`)
	s.exec(busyProcessList)
	s.must(s.client("root", strings.ReplaceAll(sqlgate.MySQLInstallSQL(), "information_schema.PROCESSLIST", "process_list")))
	return s
}

// result calls a procedure, and returns what it has stored in @result.
func (s *mysqlShop) result(caller mysqlSession, call string) (result string) {
	s.Helper()
	s.must(caller.run(call, `COMMIT`))
	s.must(caller.QueryRowContext(s.Context(), `SELECT IFNULL(@result, 'none')`).Scan(&result))
	return result
}

// The connection may be repairing a table, which a kill would leave crashed.
func TestMariaDBSparesABusyConnection(t *testing.T) {
	t.Parallel()
	s := newBusyShop(t)
	holder, successor := s.session(), s.session()
	kill := `CALL holdfast_kill(` + holder.id + `, @result)`
	s.exec(`INSERT INTO busy VALUES (?)`, holder.id)
	if got := s.result(successor, kill); got != "spared" {
		t.Fatalf("a busy connection is %s, want spared", got)
	}
	s.must(holder.run(`DO 0`))

	s.exec(`DELETE FROM busy`)
	testwait.Until(t, "the idle connection to be killed", func() bool { return s.result(successor, kill) != "spared" })
	s.wantText(holder.run(`DO 0`), "")
}

// The connection may be running a statement that a dead relay has left without a record.
func TestMariaDBSuspectsABusyConnection(t *testing.T) {
	t.Parallel()
	s := newBusyShop(t)
	relay, leftover, successor := s.session(), s.session(), s.session()
	// The gate ignores a connection that is still sending its reply.
	s.await(`SELECT command = 'Sleep' FROM information_schema.PROCESSLIST WHERE id = ?`, leftover.id)
	for _, procedure := range []string{"holdfast_find_suspect", "holdfast_find_suspect_copy"} {
		find := fmt.Sprintf(`CALL %s('invoices', '%s', 2, %s, @result)`, procedure, token(2).Domain, relay.id)
		s.exec(`INSERT INTO busy VALUES (?)`, leftover.id)
		if got := s.result(successor, find); got != leftover.id {
			t.Errorf("%s suspects %s, want the busy connection %s", procedure, got, leftover.id)
		}

		s.exec(`DELETE FROM busy`)
		testwait.Until(t, "the idle connection to be cleared", func() bool { return s.result(successor, find) == "none" })
	}
}
