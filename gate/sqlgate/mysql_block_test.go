//go:build integration

package sqlgate_test

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"strings"
	"testing"

	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/mariatest"
	"holdfast/internal/testkit/testwait"
)

func payInvoice(ctx context.Context, db *sql.DB, token fence.Token, id int) error {
	gate, err := sqlgate.NewMySQL(ctx, db, sqlgate.Config{Lock: "invoices"})
	if err != nil {
		return err
	}
	return gate.Do(ctx, token, nil, func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, `UPDATE invoice SET paid = TRUE WHERE id = ?`, id)
		return err
	})
}

func TestMySQLPageExample(t *testing.T) {
	t.Parallel()
	s := emptyShop(t, mariatest.SharedMySQL(t))
	s.exec("CREATE DATABASE " + s.name + "_holdfast")
	source, err := os.ReadFile("mysql_block_test.go")
	s.must(err)
	if !strings.Contains(strings.ReplaceAll(string(source), "\n\t", "\n"), codeBlocks(t, "mysql", "Rules of a fenced block", "go")[0]) {
		t.Error("the page's Go code differs from payInvoice")
	}
	s.exec(createInvoices)
	s.exec(insertInvoices)
	s.must(s.openOn(s.admin, "invoices").Arm(t.Context(), token(1)))
	testwait.Until(t, "a call within the default bound", func() bool {
		err = payInvoice(t.Context(), s.admin, token(1), 7)
		return !errors.Is(err, context.DeadlineExceeded)
	})
	s.must(err)
	if got := s.value(`SELECT id FROM invoice WHERE paid`); got != "7" {
		t.Errorf("invoice %s is paid, want 7", got)
	}
}

func TestMySQLTransactions(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		c := s.session()
		var want []string
		for i, level := range []string{"READ UNCOMMITTED", "READ COMMITTED", "SERIALIZABLE", "REPEATABLE READ"} {
			n := uint64(i + 2)
			s.must(c.run(`SET SESSION TRANSACTION ISOLATION LEVEL `+level, callArm(token(n)), callCarry(token(n)), ledgerInsert(n, level),
				`SAVEPOINT later`, ledgerInsert(n, "undone"), `ROLLBACK TO later`, callSeal, `COMMIT`))
			want = append(want, level)

			s.wantText(c.run(`SAVEPOINT earlier`, callCarry(token(n)), `ROLLBACK TO earlier`, ledgerInsert(n, "unfenced"), callSeal), "ZHF04")
			s.must(c.run(`COMMIT`))

			// The caller ignores the refusal.
			s.wantText(c.run(ledgerInsert(n-1, "before"), callCarry(token(n-1))), "ZHF01")
			s.wantText(c.run(ledgerInsert(n-1, "after")), "READ ONLY")
			s.wantText(c.run(callSeal), "ZHF04")
			s.must(c.run(`COMMIT`))
		}
		// The snapshot is older than the arming.
		s.wantText(c.run(`SELECT * FROM ledger`, callArm(token(9))), "2D000")
		s.must(s.gate.Arm(s.Context(), token(9)))
		s.wantText(c.run(callCarry(token(9))), "ZHF19")

		raise := strings.Replace(callArm(token(10)), "_arm", "_raise", 1)
		s.must(c.run(`ROLLBACK`, raise, callCarry(token(10)), ledgerInsert(10, "in a test"), callSeal, `ROLLBACK`))
		s.wantText(c.run(callCarry(token(10))), "ZHF19")
		s.wantText(c.run(`ROLLBACK`, `SET autocommit = 1`, callCarry(token(9))), "ZHF04")
		s.wantValues(want...)
	})
}

func TestMySQLCarry(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		prices := s.open("prices")
		s.must(prices.Arm(s.Context(), tokenOf("prices", 5)))
		both := func(first string, n uint64, then func()) error {
			return s.gate.Do(s.Context(), armedAt(s.gate, token(1)), nil, func(ctx context.Context, tx *sql.Tx) error {
				s.must(execAll(ctx, tx, first, ledgerInsert(1, "both")))
				_ = prices.Carry(ctx, tx, tokenOf("prices", n)) // Do must not depend on this
				then()
				return nil
			})
		}
		nothing := func() {}
		s.must(both(`DO 0`, 5, nothing))
		s.wantError("a stale token", both(`DO 0`, 4, nothing), fence.ErrRefused)
		s.wantError("an ended transaction", both(`ROLLBACK`, 5, nothing), sqlgate.ErrTransaction)
		s.wantError("a takeover", both(`DO 0`, 5, func() { s.must(s.do(prices, 6)) }), fence.ErrRefused)
		tx, err := s.app.Begin()
		s.must(err)
		defer tx.Rollback()
		s.wantError("another transaction", prices.Carry(s.Context(), tx, tokenOf("prices", 6)), sqlgate.ErrTransaction)
		s.wantValues("both")
	})
}

// However a block ends, the pool's next user has autocommit on and commits none of its writes.
func TestMySQLFailedBlocks(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.must(s.gate.Arm(s.Context(), token(1)))
		s.app.SetMaxOpenConns(1)
		own := errors.New("own")
		for _, c := range []struct {
			end  func(*sql.Tx, context.CancelFunc) error
			want error
		}{
			{func(*sql.Tx, context.CancelFunc) error { return nil }, nil},
			{func(*sql.Tx, context.CancelFunc) error { return own }, own},
			{func(*sql.Tx, context.CancelFunc) error { panic(own) }, own},
			{func(_ *sql.Tx, cancel context.CancelFunc) error { cancel(); return nil }, context.Canceled},
			{func(tx *sql.Tx, _ context.CancelFunc) error { return tx.Rollback() }, sqlgate.ErrTransaction},
			{func(tx *sql.Tx, _ context.CancelFunc) error { return execAll(s.Context(), tx, `KILL CONNECTION_ID()`) }, sqlgate.ErrAborted},
		} {
			func() {
				ctx, cancel := context.WithCancel(s.Context())
				defer cancel()
				defer func() {
					if p := recover(); p != nil && p != own {
						panic(p)
					}
				}()
				s.wantError("Do", s.gate.Do(ctx, token(1), nil, func(ctx context.Context, tx *sql.Tx) error {
					s.must(put(ctx, tx, 1, "once"))
					return c.end(tx, cancel)
				}), c.want)
			}()
			if (tester{s.T, s.app}).value(`SELECT @@autocommit`) != "1" {
				s.Errorf("autocommit is off after %v", c.want)
			}
		}
		s.wantValues("once")
	})
}

func TestMySQLGuardByTemplate(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.exec(`CREATE TABLE orders (id int PRIMARY KEY, customer int)`)
		guard := func() error { return sqlgate.GuardMySQLGroups(s.Context(), s.admin, "orders", "customer/{customer}") }
		s.must(guard())
		seven, eight := tokenOf("customer/7", 1), tokenOf("customer/8", 1)
		c := s.session(callArm(seven), callArm(eight), callCarry(seven), callCarry(eight), `INSERT INTO orders VALUES (1, 7), (2, 8)`, callSeal, `COMMIT`)
		s.wantText(c.run(`INSERT INTO orders VALUES (3, 7)`), "ZHF10")
		s.wantText(c.run(`ROLLBACK`, callCarry(seven), `ROLLBACK`, `INSERT INTO orders VALUES (3, 7)`), "ZHF10")
		for _, text := range []string{
			`INSERT INTO orders VALUES (3, 8)`, `INSERT INTO orders VALUES (3, NULL)`, `INSERT IGNORE INTO orders VALUES (3, 8)`, `REPLACE INTO orders VALUES (2, 7)`,
			`UPDATE orders SET customer = 8 WHERE id = 1`, `UPDATE orders SET customer = 7 WHERE id = 2`, `DELETE FROM orders WHERE id = 2`,
		} {
			if err := c.run(`ROLLBACK`, callCarry(seven), text); sqlgate.RefusalKind(err) != fence.KindMalformed {
				s.Errorf("%s: got %v, want ZHF10", text, err)
			}
		}
		// Customer 7 pauses. If anything below waited for it, it would fail or kill the session.
		s.must(c.run(`ROLLBACK`, callCarry(seven), `INSERT INTO orders VALUES (3, 7)`))
		for _, id := range []string{"6", "70", "8"} {
			s.must(s.do(s.open("customer/"+id), 2, `INSERT INTO orders VALUES (`+id+`, `+id+`)`))
		}
		s.must(guard())
		s.must(c.run(callSeal, `COMMIT`))
	})
}

func TestMySQLGuardKeepsNamesAsText(t *testing.T) {
	const (
		table, quoted = "a`b'; -- //é", "`a``b'; -- //é`"
		prefix        = `🔒'\"; //%s?`
		insert        = "INSERT INTO " + quoted + " VALUES ('größe')"
	)
	onBoth(t, func(s *mysqlShop) {
		ctx := s.Context()
		printed := func(script string, err error) {
			s.Helper()
			s.must(err)
			s.must(s.client("root", script))
		}
		create := "CREATE TABLE " + quoted + " (`c``')` varchar(9) CHARACTER SET latin1)"
		s.exec(create)
		byRow, byTable := s.open(prefix+"größe"), s.open(prefix+"{id}")
		printed(sqlgate.GuardMySQLGroupsSQL(table, prefix+"{c`')}"))
		s.wantText(sqlgate.GuardMySQLGroups(ctx, s.admin, table, "{misspelt}"), "misspelt")
		s.must(s.do(byRow, 1, insert))
		s.wantText(s.do(byTable, 1, insert), "ZHF10")

		s.must(sqlgate.GuardMySQLTable(ctx, s.admin, table, byTable.Lock()))
		s.wantText(sqlgate.UnguardMySQLTable(ctx, s.app, table), "TRIGGER")
		s.must(s.do(byTable, 1, insert))
		s.wantText(s.do(byRow, 1, insert), "ZHF10")
		printed(sqlgate.UnguardMySQLTableSQL(table))
		s.exec(insert)

		printed(sqlgate.GuardMySQLTableSQL(table, "invoices"))
		s.exec("RENAME TABLE " + quoted + " TO former")
		s.exec(create)
		s.wantText(sqlgate.GuardMySQLTable(ctx, s.admin, table, "invoices"), "renamed")
		s.wantText(execAll(ctx, s.app, `DELETE FROM former`), "ZHF10")
		s.must(sqlgate.UnguardMySQLTable(ctx, s.admin, "former"))
		s.exec(`DELETE FROM former`)

		latin1 := s.pool(s.name, loopback(s.server.Port()), "charset=latin1&sql_mode=ANSI_QUOTES")
		s.must(s.do(s.openOn(latin1, byRow.Lock()), 2))
		s.wantError("the token before", s.do(byRow, 1), fence.ErrRefused)
	})
}

// The guard's error could not undo the write.
func TestMySQLGuardNeedsATableThatRollsBack(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		for _, engine := range []string{"MyISAM", "MEMORY"} {
			s.exec(`CREATE TABLE Notes (id int) ENGINE=` + engine)
			s.wantText(sqlgate.GuardMySQLTable(s.Context(), s.admin, "Notes", "invoices"), "ENGINE=InnoDB")
			s.wantText(sqlgate.GuardMySQLGroups(s.Context(), s.admin, "Notes", "note/{id}"), "ENGINE=InnoDB")
			script, err := sqlgate.GuardMySQLTableSQL("Notes", "invoices")
			s.must(err)
			s.wantText(s.client("root", script), "ENGINE=InnoDB")
			s.exec(`INSERT INTO Notes VALUES (1)`)

			s.exec(`ALTER TABLE Notes ENGINE=InnoDB`)
			s.must(sqlgate.GuardMySQLTable(s.Context(), s.admin, "Notes", "invoices"))
			s.wantText(execAll(s.Context(), s.admin, `INSERT INTO Notes VALUES (2)`), "ZHF10")
			s.exec(`DROP TABLE Notes`)
		}
	})
}
