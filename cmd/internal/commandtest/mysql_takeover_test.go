//go:build integration

package commandtest

import (
	"os"
	"strings"
	"syscall"
	"testing"
)

// A statement that waits for a row outlives its client, and a paused or killed run cannot end it.
func TestMySQLTakeoverEndsTheOldStatement(t *testing.T) {
	t.Parallel()
	for name, halt := range map[string]func(*mysqlShop, command) error{
		"paused": func(s *mysqlShop, run command) error { return run.Process().Pause(s.t.Context()) },
		"killed": func(_ *mysqlShop, run command) error { return run.Signal(syscall.SIGKILL) },
	} {
		t.Run(name, func(t *testing.T) {
			onBoth(t, func(s *mysqlShop) {
				insert, release := s.brake()
				defer release()
				old, revoke := s.stubborn(`exec `+mysql+`-e "`+patient+insert+`"`, "--fence=MYSQL_HOST")
				s.awaitSession("info LIKE 'INSERT INTO item%'")
				check(s.t, halt(s, old))
				revoke()
				const left = `-e "SELECT CONCAT(COUNT(*), ' left') FROM information_schema.PROCESSLIST WHERE info LIKE 'INSERT INTO item%'"`
				s.client(mysql+left).expect(0, "0 left")
			})
		})
	}
}

// The restore has erased the record of the waiting INSERT, and the killed run cannot end it.
func TestMySQLKilledAfterARestore(t *testing.T) {
	eachFlavor(t, func(t *testing.T, f *flavor) {
		for _, dumpingLock := range []string{"", "/another"} {
			s := f.newShop(t)
			dumper := *s.shop
			dumper.name += dumpingLock
			dumper.run(mysqldump+`>`+dumpFile, "--fence=MYSQL_HOST").expect(0)
			insert, release := s.brake()
			old, revoke := s.stubborn(`(cat `+dumpFile+`; echo "SET innodb_lock_wait_timeout = 600; `+insert+`;") | `+mysql, "--fence=MYSQL_HOST")
			s.awaitSession("info LIKE 'INSERT INTO item%'")
			check(t, old.Signal(syscall.SIGKILL))
			revoke()
			s.client("true", "--wait=1s").expect(1, "the command was not started")
			next := s.client(mysql + `-e 'SELECT CONCAT(COUNT(*), " rows") FROM item'`)
			next.awaitText("a run that restored the gate")
			release()
			next.expect(0, "1 rows")
		}
	})
}

// A new gate looks like a restored one. Waiting for the bystander would wait for the paused holder's rows.
func TestMySQLNewGateEvictsPastABystander(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		old, revoke := s.stubborn(`(echo "BEGIN; INSERT INTO item VALUES (9); SELECT 'paused';";`+awaitFile("wake")+`) | `+mysql, "--fence=MYSQL_HOST")
		old.awaitText("paused")
		s.exec("UPDATE holdfast_gate_mark SET raised_at = raised_at - INTERVAL 1 HOUR")
		bystander := s.sh(mysql + `-e "SET innodb_lock_wait_timeout = 600; DELETE FROM item"`)
		s.awaitSession("info LIKE 'DELETE FROM item%'")
		revoke()
		s.client("true").expect(0)
		bystander.expect(0)
	})
}

// stalledLogin requests TLS, sends the bytes of its argument, and then nothing more.
const stalledLogin = `"$PYTHON" -c '
import os, socket, struct, sys, time
s = socket.create_connection((os.environ["MYSQL_HOST"], int(os.environ["MYSQL_TCP_PORT"])))
s.recv(999)
s.sendall(b"\x20\0\0\1" + struct.pack("<IIB23x", 0x88a00, 1 << 24, 45) + bytes.fromhex(sys.argv[1]))
print("request sent", flush=True)
time.sleep(600)' `

// MySQL waits forever for a TLS handshake, and an ordinary user may not kill a login.
func TestMySQLStalledLogin(t *testing.T) {
	t.Parallel()
	takeOver := func(t *testing.T, handshake string, flags ...string) (s *mysqlShop, old, next command) {
		t.Parallel()
		s = flavors[0].newShop(t)
		old, revoke := s.stubborn(stalledLogin+handshake, "--fence=MYSQL_HOST")
		old.awaitText("request sent")
		revoke()
		return s, old, s.client("true", flags...)
	}
	t.Run("before the handshake", func(t *testing.T) {
		_, _, next := takeOver(t, `""`)
		next.expect(0)
	})
	t.Run("in the handshake", func(t *testing.T) {
		s, _, next := takeOver(t, "16", "--wait=1s")
		output := next.expect(1, "logging in", "CONNECTION_ADMIN")
		if strings.Contains(output, ": try again") {
			t.Errorf("without --wait, run would wait forever:\n%s", output)
		}
		s.exec("GRANT CONNECTION_ADMIN ON *.* TO " + s.name)
		s.client("true").expect(0)
	})
	t.Run("until the earlier run ends", func(t *testing.T) {
		_, old, next := takeOver(t, "16")
		next.awaitText("the end of the earlier holdfast run")
		check(t, old.Signal(syscall.SIGKILL))
		next.expect(0)
	})
}

// The holder ends after the successor's first attempt, so only a successor that ignores --wait starts.
func TestMySQLWaitLimitsASuccessorThatMayNotKill(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		old, revoke := s.stubborn(`echo started;`+awaitFile("wake"), "--fence=MYSQL_HOST")
		old.awaitText("started")
		revoke()
		s.exec("CREATE USER " + s.name + "b; GRANT ALL ON " + s.database + ".* TO " + s.name + "b")
		s.setenv("MYSQL_USER="+s.name+"b", "MYSQL_PWD=")
		next := s.client("true", "--wait=1s")
		next.awaitText("ending it needs")
		s.signal("wake")
		next.expect(1, "ADMIN")
	})
}

func TestMySQLLeavingNamesANewerToken(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		job := s.client(mysql + `-e 'INSERT INTO holdfast_gate_intent SELECT lock_name, domain, slot, number + 1, token FROM holdfast_gate_mark'`)
		job.expect(79, "stale token")
		job.lacks(79, "replaced")
	})
}

// The recipe moved one table after another, and stopped at the marks, which have a trigger after
// a prune. The next install then created an empty table for them.
func TestMySQLPageLeavesAPrunedGateWhole(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.client("true").expect(0)
		mark := s.query("SELECT token FROM holdfast_gate_mark")
		for _, name := range []string{"mysql_table", "mysql_trigger"} {
			statement, err := os.ReadFile("../cli/prune/sql/" + name + ".sql")
			check(s.t, err)
			s.exec(string(statement))
		}
		s.createGateDatabase()
		s.sh(s.recipe("CHANGELOG.md", "Moving an installed gate")).expect(1, "1435")
		s.want(correctedSQL, "3")
		s.install()
		s.want("SELECT token FROM holdfast_gate_mark", mark)
		s.want("SELECT COUNT(*) FROM information_schema.TABLES WHERE table_schema = CONCAT(DATABASE(), '_holdfast')", "0")
	})
}

func TestMySQLPageMovesTheGate(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.client("true").expect(0)
		mark := s.query("SELECT token FROM holdfast_gate_mark")
		s.createGateDatabase()
		s.sh(s.recipe("CHANGELOG.md", "Moving an installed gate")).expect(0)
		s.install()
		s.want("SELECT token FROM "+s.database+"_holdfast.holdfast_gate_mark", mark)
		s.client("true").lacks(0, "installed")
		s.want("SELECT GROUP_CONCAT(table_name) FROM information_schema.TABLES WHERE table_schema = DATABASE()", "item")
		s.want("SELECT COUNT(*) FROM information_schema.ROUTINES WHERE routine_schema = DATABASE()", "0")
	})
}
