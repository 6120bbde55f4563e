//go:build integration

package commandtest

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"holdfast/internal/testkit/testwait"
)

const (
	countItems = mysql + `-e 'SELECT CONCAT(COUNT(*), " rows") FROM item'`
	// dropGateTables does to the gate what Laravel's migrate:fresh does.
	dropGateTables = mysql + `-e "SELECT CONCAT('DROP TABLE ', table_name, ';') FROM information_schema.TABLES
WHERE table_schema = DATABASE() AND LEFT(table_name, 9) = 'holdfast_'" | ` + mysql + `;`
	patient = "SET innodb_lock_wait_timeout = 600; "
)

// startBackup starts a mysqldump that keeps the tables locked until finish is called, because its pipe is full.
func (s *mysqlShop) startBackup() (finish func()) {
	s.exec("CREATE TABLE archive (content longblob); INSERT INTO archive VALUES (REPEAT('x', 1000000))")
	backup := s.sh(mysqldump + `--ignore-table="$MYSQL_DATABASE.brake" --ignore-table="$MYSQL_DATABASE.item" |
(head -c 100000 >/dev/null; echo locked;` + awaitFile("finish") + `cat >/dev/null)`)
	backup.awaitText("locked")
	return func() {
		s.signal("finish")
		backup.expect(0)
	}
}

// The waiting INSERT had no record, so the successor passed it. The control has no fence, and still does.
func TestMySQLKilledWithoutRecords(t *testing.T) {
	t.Parallel()
	const fence, arm = "--fence=MYSQL_HOST", "--arm=mysql"
	for name, c := range map[string]struct {
		holder, successor string
		isFresh, isCall   bool
	}{
		"control":          {holder: arm, successor: arm},
		"backup":           {holder: fence, successor: fence},
		"arm-after-backup": {holder: fence, successor: arm},
		"procedure":        {holder: fence, successor: fence, isCall: true},
		"fresh":            {holder: fence, successor: fence, isFresh: true},
		"arm-after-fresh":  {holder: fence, successor: arm, isFresh: true},
	} {
		t.Run(name, func(t *testing.T) {
			onBoth(t, func(s *mysqlShop) {
				s.install()
				s.awaitOldTables()
				insert, release := s.brake()
				if c.isCall {
					s.exec(fmt.Sprintf("CREATE DEFINER = %s PROCEDURE fill() BEGIN %s; DELETE FROM item; DO SLEEP(3); DO SLEEP(3); INSERT INTO item VALUES (1); END", s.name, insert))
					insert = "CALL fill()"
				}
				script := `exec ` + mysql + `-e "` + patient + insert + `"`
				if c.isFresh {
					script = dropGateTables + script
				}
				old, revoke := s.stubborn(`echo started;`+awaitFile("go")+script, c.holder)
				old.awaitText("started")
				finishBackup := func() {}
				if !c.isFresh {
					finishBackup = s.startBackup()
				}
				s.signal("go")
				s.awaitSession("info LIKE 'INSERT INTO item%'")
				check(s.t, old.Signal(syscall.SIGKILL))
				s.awaitNoSession("db IS NULL OR info LIKE '%holdfast_gate%' AND NOT " + leavesEvidence)
				finishBackup()
				revoke()
				if c.isFresh && c.successor == arm {
					s.install()
				}
				next := s.run(countItems, c.successor)
				if c.holder == arm {
					next.expect(0, "0 rows")
					release()
					s.awaitNoSession("info LIKE 'INSERT INTO item%'")
					s.want("SELECT COUNT(*) FROM item", "1")
					return
				}
				next.awaitText(waitsForALeftover)

				// A statement that begins later is neither awaited nor ended.
				s.sh(`exec ` + mysql + `-e 'DO SLEEP(3600)'`)
				s.awaitSession("info = 'DO SLEEP(3600)'")
				release()
				next.expect(0, "1 rows")
				s.awaitSession("info = 'DO SLEEP(3600)'")
			})
		})
	}
}

// awaitOldTables waits until a new mark cannot be taken for a restored one.
func (s *mysqlShop) awaitOldTables() {
	testwait.Until(s.t, "the next second", func() bool {
		return s.query("SELECT MAX(create_time) < NOW() FROM information_schema.TABLES WHERE table_schema = DATABASE()") == "1"
	})
}

func (s *mysqlShop) awaitNoSession(condition string) {
	s.t.Helper()
	testwait.Until(s.t, "no session with "+condition, func() bool { return s.sessions("("+condition+")") == "0" })
}

// A first run's mark looked like a restored one, so the second run waited for any statement.
func TestMySQLUnrelatedStatementsDelayNoSuccessor(t *testing.T) {
	t.Parallel()
	const write = "INSERT INTO item SELECT SLEEP(3600)"
	for name, c := range map[string]struct{ job, end, unrelated string }{
		"clean":      {mysql + `-e 'DO 0';`, "exit", write},
		"fresh":      {dropGateTables, "exit", write},
		"paused":     {"", "pause", write},
		"never-idle": {"", "kill", strings.Repeat("INSERT INTO item SELECT SLEEP(2);", 500)},
	} {
		t.Run(name, func(t *testing.T) {
			onBoth(t, func(s *mysqlShop) {
				old, revoke := s.stubborn(c.job+`echo started;`+awaitFile("exit"), "--fence=MYSQL_HOST")
				old.awaitText("started")
				s.sh(`exec ` + mysql + `-e '` + c.unrelated + `'`)
				s.awaitSession("info LIKE '%SLEEP(%'")
				switch c.end {
				case "exit":
					s.signal("exit")
					old.lacks(0, "cannot leave")
				case "pause":
					check(s.t, old.Process().Pause(s.t.Context()))
					revoke()
				case "kill":
					check(s.t, old.Signal(syscall.SIGKILL))
					revoke()
				}
				s.client("true").expect(0)
				s.awaitSession("info LIKE '%SLEEP(%'")
			})
		})
	}
}

// A client that never pauses looks like a procedure that the killed run has called.
func TestMySQLBusyApplicationCostsNoRun(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ setup, wait string }{
		"no-wait":    {"DO 0", "--no-wait"},
		"procedures": {"CREATE PROCEDURE unused() DO 0", "--wait=2m"},
	} {
		t.Run(name, func(t *testing.T) {
			onBoth(t, func(s *mysqlShop) {
				s.exec(c.setup)
				old, revoke := s.stubborn(`echo started;`+awaitFile("exit"), "--fence=MYSQL_HOST")
				old.awaitText("started")
				s.sh(`exec ` + mysql + `--delimiter=// -e '` + strings.Repeat("DO SLEEP(2);", 500) + `'`)
				s.awaitSession("info LIKE 'DO SLEEP(%'")
				check(s.t, old.Signal(syscall.SIGKILL))
				revoke()
				s.client("true", c.wait).expect(0)
				s.awaitSession("info LIKE 'DO SLEEP(%'")
			})
		})
	}
}

// After a kill, any running statement could be the dead run's, unless it has a client that takes its rows.
func TestMySQLLongDumpDelaysNoSuccessor(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		const dumping = "info LIKE '%archive%' AND state IN ('Sending to client', 'Writing to net')"
		s.exec("CREATE TABLE archive (size int); INSERT INTO archive VALUES (1000000)" + strings.Repeat(", (1000000)", 99))
		old, revoke := s.stubborn(`echo started;`+awaitFile("exit"), "--fence=MYSQL_HOST")
		old.awaitText("started")
		s.sh(`mkfifo "$SCRATCH/unread"; exec ` + mysql + `--quick -e 'SET net_write_timeout = 3600; SELECT REPEAT("x", size) FROM archive' 1<>"$SCRATCH/unread"`)
		s.awaitSession(dumping)
		check(s.t, old.Signal(syscall.SIGKILL))
		revoke()
		s.client("true").expect(0)
		s.awaitSession(dumping)
	})
}

// Opening the gate inserted the row of a new lock, and timed out behind the backup.
func TestMySQLNewLockWaitsForABackup(t *testing.T) {
	eachFlavor(t, func(t *testing.T, f *flavor) {
		for _, flag := range []string{"--fence=MYSQL_HOST", "--arm=mysql"} {
			s := f.newShop(t)
			s.install()
			finish := s.startBackup()
			job := s.run("true", flag)
			job.awaitText("a backup or another session")
			finish()
			job.expect(0)
		}
	})
}

// A connection without a record lacked the named locks by which a guard knows it.
func TestMySQLGuardedWriteDuringABackup(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.install("--table", "item", "--lock", s.name)
		job := s.client(`echo started;` + awaitFile("go") + mysql + `-e 'SELECT "connected"; INSERT INTO item VALUES (1)'`)
		job.awaitText("started")
		finish := s.startBackup()
		s.signal("go")
		job.awaitText("connected")
		finish()
		job.expect(0)
		s.want("SELECT COUNT(*) FROM item", "1")
	})
}

// mydumper opens its workers under a global read lock, and the relay waited a second or more for each.
// The server's log shows how often it has tried, which unlike the time does not depend on the machine.
func TestMySQLMydumperWaitsForOneLockTimeout(t *testing.T) {
	eachFlavor(t, func(t *testing.T, f *flavor) {
		s := f.newPrivateShop(t)
		s.install()
		s.exec("ALTER USER " + s.name + " REQUIRE NONE; GRANT SELECT, RELOAD, PROCESS, REPLICATION CLIENT ON *.* TO " + s.name + "; SET GLOBAL log_output = 'TABLE', GLOBAL general_log = ON")
		const (
			dump   = `mydumper -h "$MYSQL_HOST" -P "$MYSQL_TCP_PORT" -u "$MYSQL_USER" -p "$MYSQL_PWD" -B "$MYSQL_DATABASE" -t 8 -o "$(mktemp -dp "$SCRATCH")"`
			locked = `(SELECT MAX(event_time) FROM mysql.general_log WHERE argument LIKE 'FLUSH TABLES WITH READ LOCK%')`
			freed  = `(SELECT MAX(event_time) FROM mysql.general_log WHERE argument LIKE 'UNLOCK TABLES%')`
			freeze = `SELECT TIMEDIFF(` + freed + `, ` + locked + `)`
		)
		s.sh(dump).expect(0)
		t.Log("directly, writers waited for", s.query(freeze))
		s.client(dump).expect(0)
		t.Log("under the flag, writers waited for", s.query(freeze))
		s.want(`SELECT COUNT(*) FROM mysql.general_log WHERE argument LIKE 'CALL %.holdfast_admit(%' AND event_time BETWEEN `+locked+` AND `+freed, "1")
	})
}

// The successor could not end a connection whose record was erased, and the resumed relay forwarded its write.
func TestMySQLResumedRelayForwardsNothing(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		r := &racer{mysqlShop: s}
		s.install()
		r.startHolder("--ttl=12s", "--grace=2s")
		r.awaitHolder()
		defer r.relay.Close()
		conn, err := r.relay.Conn(s.t.Context())
		check(s.t, err)
		defer conn.Close()
		control := s.query("SELECT conn FROM holdfast_gate_connection WHERE relayed <> conn")
		check(s.t, r.holder.Process().Pause(s.t.Context()))
		s.exec("DELETE FROM holdfast_gate_connection; KILL " + control)
		result := make(chan error, 1)
		go func() {
			_, err := conn.ExecContext(s.t.Context(), "INSERT INTO item VALUES (1)")
			result <- err
		}()
		s.client("true").expect(0)
		check(s.t, r.holder.Process().Resume())
		if <-result == nil {
			s.t.Error("the stale write succeeded")
		}
		s.want("SELECT COUNT(*) FROM item", "0")
	})
}

// The gate's procedures make a backup user's dump fail, unless they have their own database.
func TestMySQLFirstRunAndABackupUser(t *testing.T) {
	eachFlavor(t, func(t *testing.T, f *flavor) {
		for _, flag := range []string{"--fence=MYSQL_HOST", "--arm=mysql"} {
			apart := f.newShop(t)
			apart.keepGateApart()
			apart.run("true", flag).expect(0)
			apart.as("backup", "SELECT, LOCK TABLES, EXECUTE").sh(mysqldump+`--routines`).lacks(0, "holdfast_")
		}
	})
}
