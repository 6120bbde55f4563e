//go:build integration

package sqlgate_test

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/mariatest"
)

func (s *mysqlShop) wantCannotFence(err error, cause string) {
	s.Helper()
	s.wantError(cause, err, sqlgate.ErrCannotFence)
	s.wantText(err, cause)
}

// tryBlock arms and runs a block, which must be refused before its callback.
func (s *mysqlShop) tryBlock(g *sqlgate.MySQL, n uint64) error {
	if err := g.Arm(s.Context(), token(n)); err != nil {
		return err
	}
	return g.Do(s.Context(), token(n), nil, func(context.Context, *sql.Tx) error {
		s.Error("the callback ran")
		return nil
	})
}

// tryGate is tryBlock on a new gate.
func (s *mysqlShop) tryGate(db *sql.DB, n uint64) error {
	g, err := sqlgate.NewMySQL(s.Context(), db, mariaConfig())
	if err != nil {
		return err
	}
	return s.tryBlock(g, n)
}

func TestMySQLRefusesBeforeAnyWrite(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		for _, name := range []string{"holdfast_arm", "holdfast_check", "holdfast_judge", "holdfast_evict", "holdfast_carry", "holdfast_seal"} {
			s.exec(`DROP PROCEDURE ` + name)
			s.wantCannotFence(s.tryBlock(s.gate, 1), name)
			s.wantCannotFence(s.tryGate(s.app, 1), "holdfast gate sql install")
			s.openOn(s.admin, "invoices")
		}
		for _, right := range []string{"SELECT", "INSERT", "UPDATE", "DELETE", "EXECUTE"} {
			db := s.newUser(s.name + right)
			s.exec(fmt.Sprintf(`REVOKE %s ON %s.* FROM %[2]s%[1]s`, right, s.name))
			s.wantCannotFence(s.tryGate(db, 1), "GRANT")
		}
		s.wantCannotFence(s.tryGate(s.pool(s.name, loopback(s.server.Port()), "autocommit=0"), 1), "autocommit")
		s.wantCannotFence(s.tryGate(openMaria(s.T, s.server.DSN("")), 1), "name the database")

		s.exec(`ALTER TABLE holdfast_gate_seat ENGINE=MyISAM`)
		s.wantCannotFence(sqlgate.InstallMySQL(s.Context(), s.admin), "InnoDB")
		s.exec(`ALTER TABLE holdfast_gate_seat ENGINE=InnoDB`)

		// A procedure that disappears after the arming also stops a caller that ignores errors.
		c := s.session(callArm(token(1)))
		s.exec(`DROP PROCEDURE holdfast_judge`)
		s.wantText(c.run(callCarry(token(1))), "holdfast_judge")
		s.wantText(c.run(ledgerInsert(1, "unchecked")), "READ ONLY")
		s.wantText(c.run(callSeal), "ZHF04")

		s.exec(`ALTER TABLE holdfast_gate_mark MODIFY number int`)
		s.wantError("an altered table", s.tryGate(s.admin, 1), fence.ErrRecord)
		for _, c := range []sqlgate.Config{{Lock: "a", Slots: 2}, {Lock: "a", AllowShared: true}, {Lock: "a", Schema: "s"}} {
			_, err := sqlgate.NewMySQL(s.Context(), s.app, c)
			s.wantError(fmt.Sprint(c), err, fence.ErrMalformed)
		}
	})
}

func TestMySQLInstallBesideWriters(t *testing.T) {
	eachFlavour(t, func(t *testing.T, f flavour) {
		s := emptyShop(t, f.shared(t))
		install := func() {
			var running sync.WaitGroup
			for range 3 {
				running.Go(func() { s.wantError("install", sqlgate.InstallMySQL(t.Context(), s.admin), nil) })
			}
			running.Wait()
		}
		install()
		if s.value(`SELECT @@sql_mode = @@GLOBAL.sql_mode AND @@lock_wait_timeout = @@GLOBAL.lock_wait_timeout`) != "1" {
			t.Error("the install changed the pool's settings")
		}
		s.must(sqlgate.GuardMySQLTable(t.Context(), s.admin, "ledger", "invoices"))
		// On MySQL, a connection's first call of a procedure locks its name until the transaction ends.
		paused := s.session(callArm(token(1)), callCarry(token(1)), ledgerInsert(1, "paused"))
		busy := s.open("busy")
		installing, done := context.WithCancel(t.Context())
		go func() {
			defer done()
			for range 3 {
				install()
			}
		}()
		for n := uint64(1); installing.Err() == nil; n++ {
			s.wantError("a block during the install", s.do(busy, n), nil)
		}
		s.must(paused.run(callSeal, `COMMIT`))
		s.wantValues("paused")
	})
}

// These cases change global settings or restart the server, so they share a private pair.
func TestMySQLReplicationAndRestart(t *testing.T) {
	eachFlavour(t, func(t *testing.T, f flavour) {
		start := func(options ...string) *mariatest.Server {
			server, err := f.start(options...)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = server.Stop() })
			return server
		}
		s := emptyShop(t, start("--log-bin=binlog", "--sync-binlog=1", "--server-id=1"))
		owner := s.newUser("owner")
		s.exec(`GRANT CREATE, CREATE ROUTINE, ALTER ROUTINE, TRIGGER ON ` + s.name + `.* TO owner`)
		s.must(sqlgate.InstallMySQL(t.Context(), owner))
		s.wantText(sqlgate.GuardMySQLTable(t.Context(), owner, "ledger", "invoices"), "needs SUPER or log_bin_trust_function_creators")
		s.exec(`SET GLOBAL log_bin_trust_function_creators = 1`)
		s.must(sqlgate.GuardMySQLTable(t.Context(), owner, "ledger", "invoices"))
		s.app.SetMaxIdleConns(0) // a connection keeps the binlog_format that it began with
		s.gate = s.open("invoices")
		for i, format := range []string{"ROW", "MIXED"} {
			s.exec(`SET GLOBAL binlog_format = '` + format + `'`)
			n := uint64(i + 1)
			s.must(s.do(s.gate, n, ledgerInsert(n, format)))
			// A replica has no named locks, so its guard would refuse this write if it ran the statement.
			c := s.joined(s.gate, n)
			s.must(c.run(ledgerInsert(n, "joined")))
			s.must(s.gate.Leave(t.Context(), c.Conn, token(n)))
		}
		s.checkReplica(f, start("--server-id=2", "--performance-schema=ON"))
		for _, c := range []struct{ name, bad, good, cause string }{
			{"binlog_format", "'STATEMENT'", "'MIXED'", "STATEMENT"},
			{"sync_binlog", "0", "1", "sync_binlog"},
			{"innodb_flush_log_at_trx_commit", "2", "1", "innodb_flush_log_at_trx_commit"},
			{"read_only", "1", "0", "read-only"},
		} {
			s.exec(`SET GLOBAL ` + c.name + ` = ` + c.bad)
			s.wantCannotFence(s.tryBlock(s.gate, 2), c.cause)
			s.wantCannotFence(s.gate.Arm(t.Context(), token(3)), c.cause)
			s.exec(`SET GLOBAL ` + c.name + ` = ` + c.good)
		}
		s.checkAcceptedRisk()
		s.checkRestart()
	})
}

func (s *mysqlShop) checkAcceptedRisk() {
	s.exec(`SET GLOBAL innodb_flush_log_at_trx_commit = 2, GLOBAL sync_binlog = 0`)
	s.wantCannotFence(sqlgate.InstallMySQL(s.Context(), s.admin), "holdfast_accept_lost_commits")
	s.exec(codeBlocks(s.T, "mysql", "Server settings", "sql")[0])
	s.must(sqlgate.InstallMySQL(s.Context(), s.admin))
	s.must(s.do(s.open("risk"), 1))
	s.exec(`SET GLOBAL innodb_flush_log_at_trx_commit = 0`)
	s.wantCannotFence(s.tryBlock(s.gate, 2), "innodb_flush_log_at_trx_commit")
	s.exec(`SET GLOBAL innodb_flush_log_at_trx_commit = 1, GLOBAL sync_binlog = 1`)
}

func (s *mysqlShop) checkReplica(f flavour, server *mariatest.Server) {
	follow := fmt.Sprintf(`CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = %d, MASTER_USER = 'root'`, s.server.Port())
	if f.name == "MySQL" {
		follow = strings.NewReplacer("MASTER ", "REPLICATION SOURCE ", "MASTER_", "SOURCE_").Replace(follow)
	}
	replica := tester{s.T, openMaria(s.T, server.DSN(""))}
	replica.exec(follow)
	replica.exec(`START REPLICA`)
	replica.await(`SELECT COUNT(*) = 4 FROM ` + s.name + `.ledger`)
	replica.admin = openMaria(s.T, server.DSN(s.name))
	replica.wantValues("ROW", "joined", "MIXED", "joined")
	s.wantCannotFence(s.tryGate(replica.admin, 3), "replicates")
	replica.exec(`STOP REPLICA`)
	s.wantError("an old token after the promotion", s.tryGate(replica.admin, 1), fence.ErrRefused)
}

// After a restart, another client can get the connection ID of a writer's row.
func (s *mysqlShop) checkRestart() {
	s.must(s.server.End())
	s.must(s.server.Run())
	bystander := s.session(`SELECT * FROM ledger`)
	s.session(`UPDATE holdfast_gate_writer SET conn = `+bystander.id, `COMMIT`)
	paused := s.session(callCarry(token(2)), ledgerInsert(2, "late"))
	s.wantError("an old token after the restart", s.tryBlock(s.gate, 1), fence.ErrRefused)
	s.must(s.gate.Arm(s.Context(), token(3)))
	s.wantText(paused.run(`COMMIT`), "")
	s.must(bystander.run(`COMMIT`))
}

// NewMariaDB and the released procedures keep their marks and grants over the install.
func TestMySQLBesideTheMariaDBGate(t *testing.T) {
	t.Parallel()
	s := emptyShop(t, mariatest.Shared(t))
	mariaWrite := func(n uint64, inside func()) error {
		g, err := sqlgate.NewMariaDB(t.Context(), s.admin, mariaConfig())
		s.must(err)
		return g.Do(t.Context(), armedAt(g, token(n)), nil, func(ctx context.Context, tx *sqlgate.MariaTx) error {
			inside()
			return put(ctx, tx, n, "NewMariaDB")
		})
	}
	s.must(mariaWrite(32, func() {}))
	released, err := os.ReadFile("testdata/mariadb-377cdad.sql")
	s.must(err)
	s.must(s.client("root", string(released)))
	user := s.name + "_old"
	s.newUser(user)
	s.exec(`REVOKE EXECUTE ON ` + s.name + `.* FROM ` + user)
	for _, name := range []string{"judge", "arm", "commit"} {
		s.exec(`GRANT EXECUTE ON PROCEDURE holdfast_` + name + ` TO ` + user)
	}
	const (
		arm   = `SET innodb_lock_wait_timeout = 3; CALL holdfast_arm('invoices', 'TOKEN');`
		write = `SET autocommit = 0; INSERT INTO ledger (token, value) VALUES ('TOKEN', 'plain'); CALL holdfast_commit('invoices', 'TOKEN');`
	)
	plain := func(script string, n uint64) error {
		return s.client(user, strings.ReplaceAll(script, "TOKEN", token(n).String()))
	}
	s.must(plain(arm+write, 33))

	s.must(sqlgate.InstallMySQL(t.Context(), s.admin))
	gate := s.open("invoices")
	s.wantError("a token below the old mark", s.do(gate, 32), fence.ErrRefused)
	s.must(plain(write, 33))
	s.wantText(plain(write, 34), "(ZHF19)")
	s.wantError("an overtaken Do", mariaWrite(33, func() { s.must(plain("SET autocommit = 0;"+arm, 34)) }), fence.ErrRefused)
	s.wantText(plain(arm, 33), "(ZHF15)")
	s.must(s.do(gate, 35, ledgerInsert(35, "NewMySQL")))
	s.wantText(plain(write, 34), "(ZHF01)")
	s.wantError("NewMariaDB after NewMySQL", mariaWrite(34, func() {}), fence.ErrRefused)
	s.must(mariaWrite(36, func() {}))
	s.wantError("NewMySQL after NewMariaDB", s.do(gate, 35), fence.ErrRefused)
	s.wantText(plain(strings.Replace(write, "holdfast_commit", "holdfast_arm", 1), 36), "(2D000)")
	s.exec(`CREATE TABLE unrelated (i int) ENGINE=MyISAM`)
	s.must(plain(arm+write, 37))
	s.wantValues("NewMariaDB", "plain", "plain", "NewMySQL", "NewMariaDB", "plain")

	// The same program also runs on a database that never had the released procedures.
	s = newMySQLShop(t, s.server)
	user = s.name
	s.must(plain(arm+write, 2))
	s.wantText(plain(write, 1), "(ZHF01)")
	s.wantValues("plain")
}
