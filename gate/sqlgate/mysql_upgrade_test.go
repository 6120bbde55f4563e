//go:build integration

package sqlgate_test

import (
	"context"
	"errors"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/base/mysqlsetup"
	"holdfast/internal/testkit/testwait"
)

// installReleased runs the script of release 0.5.0.
func (s *mysqlShop) installReleased() {
	script, err := os.ReadFile("testdata/mysql-2d2ddea.sql")
	s.must(err)
	s.must(s.client("root", string(script)))
}

// releasedBlock sends what the clients of release 0.5.0 do.
func (s *mysqlShop) releasedBlock(n uint64) error {
	tx, err := s.app.Begin()
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := execAll(s.Context(), tx, callCarry(token(n)), ledgerInsert(n, "old"), callSeal); err != nil {
		return err
	}
	return tx.Commit()
}

// On MySQL, the install kept every procedure that existed.
func TestMySQLUpgradeUnderTraffic(t *testing.T) {
	eachFlavour(t, func(t *testing.T, f flavour) {
		for name, upgrade := range map[string]func(*mysqlShop) error{
			"InstallMySQL": func(s *mysqlShop) error { return sqlgate.InstallMySQL(t.Context(), s.admin) },
			"script":       func(s *mysqlShop) error { return s.client("root", sqlgate.MySQLInstallSQL()) },
		} {
			t.Run(name, func(t *testing.T) {
				s := emptyShop(t, f.shared(t))
				s.installReleased()
				s.wantCannotFence(s.tryGate(s.admin, 1), "holdfast gate sql install")
				n := s.underTraffic(func() { s.must(upgrade(s)) })

				joined := s.joined(s.open("invoices"), n+1)
				s.wantText(s.releasedBlock(n), "stale")
				testwait.Until(t, "a released client's arming", func() bool { return execAll(t.Context(), s.admin, callArm(token(n+2))) == nil })
				s.wantText(joined.run(ledgerInsert(n+1, "late")), "")
			})
		}
	})
}

// On MariaDB, the refusal was null in one SQL mode, and could not be compared in another collation.
func TestMySQLRefusalInEverySession(t *testing.T) {
	eachFlavour(t, func(t *testing.T, f flavour) {
		s := emptyShop(t, f.shared(t))
		conn, err := s.admin.Conn(t.Context())
		s.must(err)
		defer conn.Close()
		wantState := func(want string) {
			t.Helper()
			for _, setting := range []string{
				"SET NAMES utf8mb4 COLLATE utf8mb4_unicode_ci", "SET NAMES latin1", "SET @unused = 0 /*M! , sql_mode = 'EMPTY_STRING_IS_NULL' */",
			} {
				_, err := conn.ExecContext(t.Context(), setting)
				s.must(err)
				var state string
				s.must(conn.QueryRowContext(t.Context(), "SELECT LEFT(refusal, 5) FROM ("+mysqlsetup.RefusalSQL+") AS r WHERE LOCATE('ZHF30', refusal) = 0").Scan(&state))
				if state != want {
					t.Errorf("after %s: got %q, want %q", setting, state, want)
				}
			}
		}
		s.installReleased()
		wantState("ZHF32")
		s.must(s.client("root", sqlgate.MySQLInstallSQL()))
		wantState("")
	})
}

// underTraffic calls change while old and new clients take the lock from each other. It returns the last token.
func (s *mysqlShop) underTraffic(change func()) uint64 {
	var latest, commits atomic.Uint64
	var running sync.WaitGroup
	ctx, stop := context.WithCancel(s.Context())
	defer running.Wait()
	defer stop()
	for _, block := range []func(uint64) error{
		func(n uint64) error {
			return errors.Join(execAll(s.Context(), s.app, callArm(token(n))), s.releasedBlock(n))
		},
		func(n uint64) error {
			g, err := sqlgate.NewMySQL(s.Context(), s.app, mariaConfig()) // refuses until the upgrade
			if err != nil {
				return err
			}
			return s.do(g, n, ledgerInsert(n, "new"))
		},
	} {
		running.Go(func() {
			for ctx.Err() == nil {
				n := latest.Add(1)
				for range 3 { // any of these may be stale
					if block(n) == nil {
						commits.Add(1)
					}
				}
			}
		})
	}
	for _, step := range []func(){change, stop} {
		before := commits.Load()
		testwait.Until(s.T, "traffic", func() bool { return commits.Load() > before+10 })
		step()
	}
	running.Wait()
	stale := s.value(`SELECT COUNT(*) FROM (SELECT SUBSTRING_INDEX(token, '@', 1) - LAG(SUBSTRING_INDEX(token, '@', 1)) OVER (ORDER BY id) AS rise FROM ledger) AS l WHERE rise < 0`)
	if stale != "0" {
		s.Errorf("%s writes followed one with a newer token", stale)
	}
	return latest.Load()
}

func TestMySQLInstallRepairs(t *testing.T) {
	eachFlavour(t, func(t *testing.T, f flavour) {
		s := newMySQLShop(t, f.shared(t))
		install := func() { s.must(sqlgate.InstallMySQL(t.Context(), s.admin)) }
		s.must(sqlgate.GuardMySQLTable(t.Context(), s.admin, "ledger", "invoices"))
		s.exec(`DROP PROCEDURE holdfast_guard`) // as after a dump without routines
		s.exec(`DROP PROCEDURE holdfast_seal`)
		s.exec(`CREATE PROCEDURE holdfast_seal() DO 0`)
		install()
		s.must(s.do(s.gate, 1, ledgerInsert(1, "repaired")))
		s.wantError("the seal", s.do(s.gate, 1, `ROLLBACK`), sqlgate.ErrTransaction)

		// Only on MariaDB does the released script replace procedures.
		s.installReleased()
		if f.name == "MariaDB" {
			s.wantCannotFence(s.tryBlock(s.gate, 2), "outdated")
			install()
		}
		s.joined(s.gate, 2)

		s.exec(`ALTER PROCEDURE holdfast_arm COMMENT 'holdfast revision 10'`)
		install()
		s.wantText(s.client("root", sqlgate.MySQLInstallSQL()), "newer release")
		if s.value(`SELECT COUNT(*) FROM information_schema.ROUTINES WHERE routine_schema = DATABASE() AND routine_comment LIKE '% 10'`) != "1" {
			t.Error("a newer procedure was replaced")
		}
	})
}

// A gate was installed among the application's tables, also by a user who could not see the one that others used.
func TestMySQLHasOneGate(t *testing.T) {
	eachFlavour(t, func(t *testing.T, f flavour) {
		s := emptyShop(t, f.shared(t))
		apart := s.name + "_holdfast"
		s.exec("GRANT ALL ON " + s.name + ".* TO " + s.name)
		s.wantCannotFence(s.tryGate(s.admin, 1), "create "+apart)
		s.exec("CREATE DATABASE " + apart)
		gate := s.openOn(s.admin, "invoices")
		s.must(s.do(gate, 1))
		s.wantCannotFence(s.tryGate(s.app, 2), "grant this user")
		if f.name == "MariaDB" {
			_, err := sqlgate.NewMariaDB(t.Context(), s.admin, mariaConfig())
			s.wantCannotFence(err, "a second one")
		}
		if tables := s.value(`SELECT GROUP_CONCAT(table_name) FROM information_schema.TABLES WHERE table_schema = DATABASE()`); tables != "ledger" {
			t.Errorf("the application's database has the tables %s", tables)
		}

		s.must(sqlgate.InstallMySQL(t.Context(), s.app))
		s.wantCannotFence(s.tryBlock(gate, 2), "both have a gate")
		s.wantCannotFence(s.tryGate(s.admin, 2), "both have a gate")
		s.wantCannotFence(sqlgate.InstallMySQL(t.Context(), s.admin), "both have a gate")
		s.exec("DROP DATABASE " + apart)
		s.exec("CREATE DATABASE " + apart)
		s.must(s.do(s.openOn(s.admin, "invoices"), 2))
		s.wantError("the application's user", s.do(s.open("invoices"), 1), fence.ErrRefused)
	})
}

// A client may install a gate in a database of its own, but must not upgrade one that it finds there.
func TestMySQLRefusesAnOutdatedGateApart(t *testing.T) {
	eachFlavour(t, func(t *testing.T, f flavour) {
		s := emptyShop(t, f.shared(t))
		apart := s.name + "_holdfast"
		s.exec("CREATE DATABASE " + apart)
		script, err := os.ReadFile("testdata/mysql-2d2ddea.sql")
		s.must(err)
		s.must(s.client("root", "USE "+apart+";\n"+string(script)))
		procedures := `SELECT SUM(CRC32(routine_definition)) FROM information_schema.ROUTINES WHERE routine_schema = '` + apart + `'`
		before := s.value(procedures)

		_, err = sqlgate.NewMySQL(t.Context(), s.admin, mariaConfig())
		s.wantCannotFence(err, apart+" is outdated")
		s.wantText(err, "holdfast gate sql install")
		if s.value(procedures) != before {
			t.Error("opening the gate has changed its procedures")
		}

		s.must(sqlgate.InstallMySQL(t.Context(), s.admin))
		s.must(s.do(s.openOn(s.admin, "invoices"), 1, ledgerInsert(1, "upgraded")))
	})
}

// The guard was installed, and then refused every write.
func TestMySQLTemplateOfABinaryColumn(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.exec(`CREATE TABLE orders (id binary(16), id_text varchar(32) AS (HEX(id)) STORED)`)
		const insert = `INSERT INTO orders (id) VALUES (UNHEX(REPEAT('FE', 16)))`
		s.wantCannotFence(sqlgate.GuardMySQLGroups(s.Context(), s.admin, "orders", "order/{ID}"), "generated text column")
		s.exec(insert)
		s.must(sqlgate.GuardMySQLGroups(s.Context(), s.admin, "orders", "order/{id_text}"))
		s.must(s.do(s.open("order/"+strings.Repeat("FE", 16)), 1, insert))
	})
}
