//go:build integration

package sqlgate_test

import (
	"fmt"
	"testing"

	"holdfast/gate/sqlgate"
)

// onGuarded is onBoth with a guard of the lock "invoices" on the ledger, and a table of orders with a lock per customer.
func onGuarded(t *testing.T, test func(*mysqlShop)) {
	onBoth(t, func(s *mysqlShop) {
		s.exec(`CREATE TABLE orders (id int PRIMARY KEY, customer int)`)
		s.must(sqlgate.GuardMySQLTable(s.Context(), s.admin, "ledger", "invoices"))
		s.must(sqlgate.GuardMySQLGroups(s.Context(), s.admin, "orders", "customer/{customer}"))
		test(s)
	})
}

func callEnter(n uint64) string {
	return fmt.Sprintf(`CALL holdfast_enter('invoices', '%s', UUID())`, token(n))
}

// Guards looked only for a carried token, so a job could not write a guarded table.
func TestMySQLGuardAcceptsJoinedConnections(t *testing.T) {
	onGuarded(t, func(s *mysqlShop) {
		c, seven := s.joined(s.gate, 1), tokenOf("customer/7", 1)
		var want []string
		write := func(value string) string {
			want = append(want, value)
			return ledgerInsert(1, value)
		}
		for _, level := range []string{"READ UNCOMMITTED", "READ COMMITTED", "SERIALIZABLE", "REPEATABLE READ"} {
			s.must(c.run(`SET SESSION TRANSACTION ISOLATION LEVEL `+level, write("autocommit"), `BEGIN`, write(level), `COMMIT`))
		}
		s.must(c.run(callArm(seven), `BEGIN`, callCarry(seven), `INSERT INTO orders VALUES (1, 7)`, write("beside another token"), callSeal, `COMMIT`))
		s.must(c.run(`BEGIN`, callCarry(token(1)), `ROLLBACK`, write("after a carry")))
		s.must(c.run(`BEGIN`, callEnter(1), write("in a block"), `CALL holdfast_finish()`, `COMMIT`, write("after a block")))
		s.must(s.gate.Join(s.Context(), c.Conn, token(1)))
		s.must(s.gate.Leave(s.Context(), c.Conn, token(1)))
		s.must(c.run(write("joined twice and left once")))
		s.wantValues(want...)

		s.must(s.open("customer/7").Join(s.Context(), c.Conn, seven))
		s.must(c.run(`UPDATE orders SET id = 2`, `DELETE FROM orders`, `BEGIN`, `INSERT INTO orders VALUES (3, 7)`))
		// InnoDB keeps a gap lock for an undone insert, so these IDs are below those of the other customers.
		for _, text := range []string{`UPDATE orders SET customer = 8 WHERE id = 3`, `INSERT INTO orders VALUES (1, 6)`, `INSERT INTO orders VALUES (1, NULL)`} {
			s.wantText(c.run(text), "ZHF10")
		}
		// Customer 7 pauses. If anything below waited for it, it would fail or kill the session.
		for _, id := range []string{"6", "70", "8"} {
			s.must(s.do(s.open("customer/"+id), 2, `INSERT INTO orders VALUES (`+id+`, `+id+`)`))
		}
		s.must(c.run(`COMMIT`))
	})
}

func TestMySQLGuardRefusesOtherConnections(t *testing.T) {
	onGuarded(t, func(s *mysqlShop) {
		refused := ledgerInsert(1, "refused")
		old, left := s.joined(s.gate, 1), s.joined(s.gate, 1)
		s.wantText(s.session(`SET autocommit = 1`).run(refused), "ZHF10")
		s.wantText(s.joined(s.open("prices"), 1).run(refused), "ZHF10")
		s.wantText(s.joined(s.gate, 1).run(`DO RELEASE_ALL_LOCKS()`, refused), "ZHF10")
		s.must(s.gate.Leave(s.Context(), left.Conn, token(1)))
		s.wantText(left.run(refused), "ZHF10")
		// A block holds the token's named lock too, but must remain one transaction.
		s.wantText(left.run(`BEGIN`, callEnter(1), `ROLLBACK`, refused), "ZHF10")

		// Programs from before 0.6.0 raise the mark without ending joined connections.
		s.exec(fmt.Sprintf(`UPDATE holdfast_gate_mark SET number = 2, token = '%s' WHERE lock_name = 'invoices'`, token(2)))
		s.wantText(old.run(refused), "ZHF10")
		s.wantValues()
	})
}

func TestMySQLTakeoverEndsAGuardedJob(t *testing.T) {
	onGuarded(t, func(s *mysqlShop) {
		idle, paused := s.joined(s.gate, 1), s.joined(s.gate, 1)
		s.must(idle.run(ledgerInsert(1, "early")))
		s.must(paused.run(`BEGIN`, ledgerInsert(1, "uncommitted"))) // share-locks the mark
		successor := s.joined(s.gate, 2)
		s.wantText(idle.run(ledgerInsert(1, "late")), "")
		s.wantText(paused.run(`COMMIT`), "")

		// Without its named locks, a transaction that has written still keeps the mark from rising.
		s.must(successor.run(`BEGIN`, ledgerInsert(2, "successor"), `DO RELEASE_ALL_LOCKS()`))
		if s.value(`SELECT COUNT(*) FROM holdfast_gate WHERE lock_name = 'invoices' FOR UPDATE SKIP LOCKED`) != "0" {
			s.Error("the write has not locked the row of the gate")
		}
		s.must(successor.run(`COMMIT`))
		s.wantValues("early", "successor")
	})
}
