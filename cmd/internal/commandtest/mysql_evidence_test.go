//go:build integration

package commandtest

import (
	"fmt"
	"syscall"
	"testing"

	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testwait"
)

const (
	ofPromise = " FROM holdfast_gate_connection WHERE started LIKE 'promise %'"
	// leavesEvidence matches the session in which a relay's call waits for a backup.
	leavesEvidence    = "info LIKE 'UPDATE holdfast_gate_connection SET relayed = 1%'"
	waitsForALeftover = "may be left from an earlier holdfast run"
)

// kill ends a run that stubborn has started, and its lease.
func (s *mysqlShop) kill(run command, revoke func()) {
	check(s.t, run.Signal(syscall.SIGKILL))
	revoke()
}

// startUnrelatedWork starts a long query and a standby of a named lock. stillRuns checks that neither has ended.
func (s *mysqlShop) startUnrelatedWork() (stillRuns func()) {
	s.sh(`exec ` + mysql + `-e "SELECT GET_LOCK('` + s.name + `', 0), SLEEP(3600)"`)
	s.awaitSession("info LIKE '%SLEEP(3600)' AND IS_USED_LOCK('" + s.name + "')")
	s.sh(`exec ` + mysql + `-e "SELECT GET_LOCK('` + s.name + `', 3600)"`)
	s.awaitSession("state = 'User lock'")
	return func() {
		if got := s.sessions("info LIKE 'SELECT GET_LOCK%'"); got != "2" {
			s.t.Errorf("%s of the two unrelated statements are left", got)
		}
	}
}

// Any dead relay counted as evidence of a connection without a record. The control has no relay.
func TestMySQLKilledRunDelaysNoSuccessor(t *testing.T) {
	t.Parallel()
	const fence, arm = "--fence=MYSQL_HOST", "--arm=mysql"
	for name, c := range map[string]struct {
		holder, successor []string
		setup             string
	}{
		"control":          {holder: []string{arm}, successor: []string{arm}},
		"fence":            {holder: []string{fence}, successor: []string{fence}},
		"two-relays":       {holder: []string{fence, "--fence=DATABASE_URL"}, successor: []string{arm}},
		"plain-SQL":        {holder: []string{fence}},
		"released-install": {holder: []string{fence}, successor: []string{fence}, setup: `"$RELEASED" gate sql install`},
		"released-script":  {holder: []string{fence}, successor: []string{arm}, setup: releasedScript},
	} {
		t.Run(name, func(t *testing.T) {
			onBoth(t, func(s *mysqlShop) {
				s.install()
				s.awaitOldTables()
				if c.setup != "" {
					s.useRelease(testbin.LastRelease(s.t))
					s.sh(c.setup).expect(0)
				}
				old, revoke := s.stubborn(`(echo "SELECT 'started';"; sleep 3600) | `+mysql, c.holder...)
				old.awaitText("started")
				s.kill(old, revoke)
				stillRuns := s.startUnrelatedWork()
				s.run(armInSQL, append(c.successor, "--no-wait")...).lacks(0, "waiting")
				stillRuns()
			})
		})
	}
}

func TestMySQLEvidenceEndsWithTheBackup(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.exec("ALTER USER " + s.name + " WITH MAX_USER_CONNECTIONS 50")
		old, revoke := s.stubborn(`echo started;`+awaitFile("go")+`(echo "SELECT 'connected';"; sleep 3600) | `+mysql, "--fence=MYSQL_HOST")
		old.awaitText("started")
		finish := s.startBackup()
		s.signal("go")
		old.awaitText("connected")
		finish()
		s.awaitNoSession(leavesEvidence)
		testwait.Until(s.t, "a new promise", func() bool {
			return s.query("SELECT relayed IS NULL AND IS_FREE_LOCK(CONCAT('holdfast evidence ', conn))"+ofPromise) == "1"
		})
		s.kill(old, revoke)
		stillRuns := s.startUnrelatedWork()
		s.client("true", "--no-wait").expect(0)
		stillRuns()
	})
}

// The successor looked only at the statements in the application's database. The control still does not wait.
func TestMySQLKilledInAnotherDatabase(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"control", "backup", "fresh", "killed-call"} {
		t.Run(name, func(t *testing.T) {
			onBoth(t, func(s *mysqlShop) {
				s.install()
				s.awaitOldTables()
				_, release := s.brake()
				s.exec(fmt.Sprintf(`CREATE DATABASE other%[1]s; GRANT ALL ON other%[1]s.* TO %[2]s;
CREATE DEFINER = %[2]s PROCEDURE other%[1]s.slow() BEGIN
  SELECT id INTO @id FROM %[1]s.brake FOR UPDATE; DO SLEEP(3); DO SLEEP(3); DO SLEEP(3); INSERT INTO %[1]s.item VALUES (1);
END`, s.database, s.name))
				flag, script := "--fence=MYSQL_HOST", `exec `+mysql+`-e "`+patient+`CALL other`+s.database+`.slow()"`
				switch name {
				case "control":
					flag = "--arm=mysql"
				case "fresh":
					script = dropGateTables + script
				}
				old, revoke := s.stubborn(`echo started;`+awaitFile("go")+script, flag)
				old.awaitText("started")
				finishBackup := func() {}
				if name != "fresh" {
					finishBackup = s.startBackup()
				}
				s.signal("go")
				s.awaitSession("info LIKE 'SELECT id INTO%'")
				if name == "killed-call" {
					s.killEvidenceCall()
				}
				s.kill(old, revoke)
				next := s.run(countItems, flag)
				finishBackup()
				if name == "control" {
					next.expect(0, "0 rows")
					release()
					return
				}
				next.awaitText("waiting for an earlier holder")
				testwait.Until(s.t, "a suspect", func() bool { return s.query("SELECT COUNT(began_by) FROM holdfast_suspect") != "0" })
				release()
				next.expect(0, "1 rows")
			})
		})
	}
}

// killEvidenceCall returns once the relay has started another.
func (s *mysqlShop) killEvidenceCall() {
	caller := "SELECT IFNULL(IS_USED_LOCK(CONCAT('holdfast evidence ', conn)), 0)" + ofPromise
	first := s.query(caller)
	s.exec("KILL " + first)
	testwait.Until(s.t, "another call", func() bool {
		id := s.query(caller)
		return id != first && id != "0"
	})
}

// The end of a backup wakes the successor and the relay's call in any order.
func TestMySQLSuccessorWaitsForPendingEvidence(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		old, revoke := s.stubborn(`echo started; exec sleep 3600`, "--fence=MYSQL_HOST")
		old.awaitText("started")
		call := s.sh(`(echo "SELECT 'holding', GET_LOCK(CONCAT('holdfast evidence ', conn), 0)` + ofPromise + `;";` + awaitFile("end") + `) | ` + mysql)
		call.awaitText("holding")
		s.kill(old, revoke)
		s.client("true", "--no-wait").expect(1, "a backup or another session")
		s.signal("end")
		s.client("true").expect(0)
	})
}

// In these cases nothing shows that the statement lacks a record, so the successor must assume it.
func TestMySQLKilledWithoutAPromise(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"connection-limit", "same-run-restore"} {
		t.Run(name, func(t *testing.T) {
			onBoth(t, func(s *mysqlShop) {
				s.install()
				s.awaitOldTables()
				insert, release := s.brake()
				before := ""
				script := `exec ` + mysql + `-e "` + patient + insert + `"`
				switch name {
				case "connection-limit": // for the backup, the relay and the command
					s.exec("ALTER USER " + s.name + " WITH MAX_USER_CONNECTIONS 3")
				case "same-run-restore":
					before = mysqldump + `--ignore-table="$MYSQL_DATABASE.brake" >` + dumpFile + `;`
					script = `(cat ` + dumpFile + `; echo "` + patient + insert + `;") | ` + mysql
				}
				old, revoke := s.stubborn(before+`echo started;`+awaitFile("go")+script, "--fence=MYSQL_HOST")
				old.awaitText("started")
				finishBackup := func() {}
				if before == "" {
					finishBackup = s.startBackup()
				}
				s.signal("go")
				s.awaitSession("info LIKE 'INSERT INTO item%'")
				s.kill(old, revoke)
				s.awaitNoSession("db IS NULL OR info LIKE '%holdfast_gate%'")
				finishBackup()
				next := s.run(countItems, "--arm=mysql")
				next.awaitText(waitsForALeftover)
				release()
				next.expect(0, "1 rows")
			})
		})
	}
}

// A reload of the table's rows can bring back the promise of an earlier holder.
func TestMySQLPromiseOfAnotherTokenIsVoid(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.install()
		s.awaitOldTables()
		insert, release := s.brake()
		old, revoke := s.stubborn(`echo started; exec sleep 3600`, "--fence=MYSQL_HOST")
		old.awaitText("started")
		s.sh(`exec ` + mysql + `-e "` + patient + insert + `"`) // has no record
		s.awaitSession("info LIKE 'INSERT INTO item%'")
		s.kill(old, revoke)
		s.awaitNoSession("IFNULL(info, '') NOT LIKE 'INSERT INTO item%'")
		s.exec("UPDATE holdfast_gate_connection SET number = number - 1 WHERE started LIKE 'promise %'")
		next := s.run(countItems, "--arm=mysql")
		next.awaitText(waitsForALeftover)
		release()
		next.expect(0, "1 rows")
	})
}

// A relay near its user's limit of connections makes no promise, but that is no evidence either.
func TestMySQLOtherDatabasesNeedEvidence(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.install()
		s.awaitOldTables()
		s.exec("ALTER USER " + s.name + " WITH MAX_USER_CONNECTIONS 6")
		old, revoke := s.stubborn(`echo started; exec sleep 3600`, "--fence=MYSQL_HOST")
		old.awaitText("started")
		s.kill(old, revoke)
		s.awaitNoSession("TRUE")
		s.exec(fmt.Sprintf("CREATE DATABASE other%[1]s; CREATE TABLE other%[1]s.item (id int); GRANT ALL ON other%[1]s.* TO %[2]s", s.database, s.name))
		s.sh(`exec ` + mysql + `-e "USE other` + s.database + `; INSERT INTO item SELECT SLEEP(3600)"`)
		s.awaitSession("info LIKE '%SLEEP(3600)'")
		s.client("true", "--no-wait").lacks(0, "waiting")
		s.awaitSession("info LIKE '%SLEEP(3600)'")
	})
}
