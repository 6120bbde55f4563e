//go:build integration

package sqlgate_test

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"testing"
	"time"

	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/mariatest"
	"holdfast/internal/testkit/testwait"
)

func callJoin(t fence.Token) string { return fmt.Sprintf(`CALL holdfast_join('%s', '%s')`, t.Lock, t) }

// A driver that lost the error of its init_command went on to write, unfenced.
func TestMySQLRefusedJoinCannotWrite(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.must(s.gate.Arm(s.Context(), token(2)))
		for _, recovery := range []string{callJoin(token(2)), callArm(token(2))} {
			c := s.session(`SET autocommit = 1`)
			s.wantText(c.run(callJoin(token(1))), "ZHF01")
			s.wantText(c.run(`ROLLBACK`, ledgerInsert(1, "stale")), "READ ONLY")
			s.wantText(c.run(`CREATE TABLE stale (i int)`), "READ ONLY")
			s.must(c.run(recovery, ledgerInsert(2, "recovered")))
		}
		// The released clients for Python and Spring give a refused connection to other work.
		for _, call := range []string{
			fmt.Sprintf("CALL holdfast_join(UNHEX('%x'), '%s')", "invoices", token(1)),
			fmt.Sprintf("CALL `%s`.holdfast_join(x'%x', '%s')", s.name, "invoices", token(1)),
		} {
			c := s.session(`SET autocommit = 1`)
			s.wantText(c.run(call), "ZHF01")
			s.must(c.run(ledgerInsert(2, "other work")))
		}
		s.wantValues("recovered", "recovered", "other work", "other work")
	})
}

// A pool's reset releases named locks, and arming then overlooked the connection.
func TestMySQLJoinSurvivesAReset(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		const reset = `DO RELEASE_ALL_LOCKS()`
		old, arming := s.joined(s.gate, 1), s.joined(s.gate, 1)
		s.must(old.run(reset))
		s.must(arming.run(reset))
		s.wantText(s.session(`SET autocommit = 1`).run(strings.Replace(callArm(token(2)), "_arm", "_raise", 1)), "55P03")
		testwait.Until(s.T, "an arming by a connection that was reset", func() bool { return arming.run(callArm(token(2))) == nil })
		s.wantText(old.run(ledgerInsert(1, "late")), "")

		old, foreign := s.joined(s.gate, 2), token(9)
		s.must(old.run(reset))
		foreign.Domain = fence.Domain{9}
		s.must(s.gate.Move(s.Context(), fence.Move{From: token(2).Domain, Expected: []fence.Token{token(2)}, To: foreign.Domain, Token: foreign}))
		s.wantText(old.run(ledgerInsert(2, "late")), "")
		s.must(arming.run(`DO 0`))
		s.wantValues()
		s.wantValue("0", `SELECT COUNT(*) FROM holdfast_gate_connection`)
	})
}

func TestMySQLRecordStopsTheMariaDBGate(t *testing.T) {
	t.Parallel()
	s := newMySQLShop(t, mariatest.Shared(t))
	g, err := sqlgate.NewMariaDB(t.Context(), s.admin, mariaConfig())
	s.must(err)
	c := s.joined(s.gate, 1)
	s.must(c.run(`DO RELEASE_ALL_LOCKS()`))
	brief, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	s.wantText(g.Arm(brief, token(2)), "")
	s.exec(`KILL ` + c.id)
	s.must(g.Arm(t.Context(), token(2)))
}

// Killing a statement on a MyISAM table left it half done, or the table crashed. Under GET_LOCK it finishes.
func TestMySQLWaitsForAStatementThatCannotRollBack(t *testing.T) {
	eachFlavour(t, func(t *testing.T, f flavour) {
		s := newMySQLShop(t, f.shared(t))
		s.exec(`CREATE TABLE archive (id int PRIMARY KEY, value int) ENGINE=MyISAM`)
		s.exec(`INSERT INTO archive VALUES (1, 0), (2, 0)`)
		s.exec(`CREATE TABLE brake (id int PRIMARY KEY)`)
		s.exec(`INSERT INTO brake VALUES (2)`)
		brake, old := s.session(`SELECT * FROM brake FOR UPDATE`), s.joined(s.gate, 1)
		updated := make(chan error, 1)
		go func() {
			updated <- old.run(`SET innodb_lock_wait_timeout = 600`,
				`UPDATE archive SET value = 1 + (SELECT COUNT(*) FROM brake WHERE brake.id = archive.id FOR UPDATE)`)
		}()
		s.await(`SELECT COUNT(*) = 1 FROM information_schema.PROCESSLIST WHERE info LIKE 'UPDATE%' AND state NOT LIKE 'Waiting%' AND id = ` + old.id)
		testwait.Until(t, "an error about the statement", func() bool {
			err := execAll(t.Context(), s.app, callArm(token(2)))
			if err == nil {
				t.Fatal("arming has ended the statement")
			}
			return strings.HasSuffix(err.Error(), old.id+" is running a statement that may not roll back: try again")
		})
		s.must(brake.run(`ROLLBACK`))
		s.must(<-updated)
		s.must(s.gate.Arm(t.Context(), token(2)))
		s.wantValue("3", `SELECT SUM(value) FROM archive`)
		s.wantText(old.run(`DO 0`), "")
	})
}

// The procedures were called in the current database.
func TestMySQLJobSelectsAnotherDatabase(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		const use = `USE information_schema`
		c := s.joined(s.gate, 1)
		s.wantValue(c.id, `SELECT IS_USED_LOCK('holdfast pin `+c.id+`')`) // which a pooler has seen
		s.must(c.run(use))
		s.must(s.gate.Leave(s.Context(), c.Conn, token(1)))
		s.must(s.do(s.gate, 1, ledgerInsert(1, "first"), use))
		s.must(s.do(s.gate, 2, `USE `+s.name, ledgerInsert(2, "second")))
		s.wantValues("first", "second")
	})
}

// Flyway refuses to begin in a database that has a table or a procedure.
func TestMySQLGateInItsOwnDatabase(t *testing.T) {
	eachFlavour(t, func(t *testing.T, f flavour) {
		s := emptyShop(t, f.shared(t))
		s.exec(`CREATE DATABASE ` + s.name + `_holdfast`)
		s.exec(`GRANT ALL ON ` + s.name + `_holdfast.* TO ` + s.name)
		s.gate = s.open("invoices")
		s.exec(`CREATE TABLE orders (id binary(16))`)
		s.wantCannotFence(sqlgate.GuardMySQLGroups(t.Context(), s.admin, "orders", "order/{id}"), "generated text column")
		s.must(sqlgate.GuardMySQLTable(t.Context(), s.admin, "ledger", "invoices"))
		s.wantText(s.session(`SET autocommit = 1`).run(ledgerInsert(1, "unfenced")), "ZHF10")
		old := s.joined(s.gate, 1)
		s.must(old.run(ledgerInsert(1, "joined")))
		s.must(s.gate.Do(t.Context(), armedAt(s.gate, token(2)), nil, func(ctx context.Context, tx *sql.Tx) error {
			return execAll(ctx, tx, ledgerInsert(2, "block"))
		}))
		s.wantText(old.run(ledgerInsert(1, "late")), "")
		s.wantError("a stale block", s.do(s.gate, 1), fence.ErrRefused)
		state, err := s.gate.Show(t.Context())
		if err != nil || state.Mark(token(2).Domain, 0).Number != 2 {
			t.Errorf("Show: %v, %v", state, err)
		}
		s.wantValues("joined", "block")
		s.wantValue("2", `SELECT (SELECT COUNT(*) FROM information_schema.TABLES WHERE table_schema = DATABASE())
+ (SELECT COUNT(*) FROM information_schema.ROUTINES WHERE routine_schema = DATABASE())`)
	})
}

func (s *mysqlShop) wantValue(want, query string) {
	s.Helper()
	if got := s.value(query); got != want {
		s.Errorf("%s: got %s, want %s", query, got, want)
	}
}
