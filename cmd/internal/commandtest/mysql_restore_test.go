//go:build integration

package commandtest

import (
	"errors"
	"fmt"
	"testing"

	"holdfast/internal/testkit/testwait"
)

const (
	dumpFile    = `"$SCRATCH/dump"`
	dropAndMake = `mysql` + mysqlLogin + `-e "DROP DATABASE $MYSQL_DATABASE; CREATE DATABASE $MYSQL_DATABASE";`
	// isArmed prints "armed" if the gate has the command's token.
	isArmed = mysql + `-e "SELECT 'armed' FROM holdfast_gate_mark WHERE token = '$HOLDFAST_TOKEN'"`
)

// A dump has the gate's tables, so its restore replaces them under the running holder.
func TestMySQLRestores(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ dump, restore string }{
		"plain":     {mysqldump + `>` + dumpFile, mysql + `<` + dumpFile},
		"routines":  {mysqldump + `--routines --single-transaction >` + dumpFile, mysql + `<` + dumpFile},
		"recreated": {mysqldump + `>` + dumpFile, dropAndMake + mysql + `<` + dumpFile},
		"two-steps": {mysqldump + `-d >` + dumpFile + `1;` + mysqldump + `-t >` + dumpFile + `2`, mysql + `<` + dumpFile + `1;` + mysql + `<` + dumpFile + `2`},
		"same-run":  {"true", mysqldump + `>` + dumpFile + `;` + mysql + `<` + dumpFile},
		"foreign":   {mysqldump + `| sed -E "s/[0-9a-f]{32}([.'])/0123456789abcdef0123456789abcdef\1/g" >` + dumpFile, mysql + `<` + dumpFile},
	} {
		t.Run(name, func(t *testing.T) {
			onBoth(t, func(s *mysqlShop) {
				s.exec("INSERT INTO item VALUES (1)")
				s.client(c.dump).expect(0)
				s.t.Log(s.client(c.restore + ";" + mysql + `-e 'INSERT INTO item VALUES (2)'; echo "$HOLDFAST_TOKEN" >"$SCRATCH/token"`).expect(0))
				s.want("SELECT SUM(id) FROM item", "3")
				s.sh(`HOLDFAST_TOKEN=$(cat "$SCRATCH/token");`+isArmed).expect(0, "armed")
				s.client(isArmed).lacks(0, "missing")
			})
		})
	}
}

// A restore deletes the records of the holder's connections, even if the dump is of the same run.
// The next holder must not succeed past them.
func TestMySQLTakeoverAfterARestore(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		old, revoke := s.stubborn(mysqldump+`>`+dumpFile+`; (cat `+dumpFile+`; echo "SELECT 'paused';";`+awaitFile("wake")+
			`echo 'INSERT INTO item VALUES (1);') | `+mysql, "--fence=MYSQL_HOST")
		old.awaitText("paused")
		revoke()
		next := s.client(mysql + `-e 'SELECT CONCAT(COUNT(*), " rows") FROM item'`)
		next.awaitText("resume or end that process")
		s.signal("wake")
		next.expect(0, "1 rows")
	})
}

// mysqldump locks the gate's tables too, so a connection that opens meanwhile cannot be recorded yet.
func TestMySQLConnectionDuringABackup(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		old, revoke := s.stubborn(`echo started;`+awaitFile("locked")+`(echo "SELECT 'paused';";`+awaitFile("wake")+
			`echo 'INSERT INTO item VALUES (1);') | `+mysql, "--fence=MYSQL_HOST")
		old.awaitText("started")
		backup, err := s.db.Conn(s.t.Context())
		check(s.t, err)
		defer backup.Close()
		_, err = backup.ExecContext(s.t.Context(), "LOCK TABLES holdfast_gate_connection READ")
		check(s.t, err)
		s.signal("locked")
		old.awaitText("paused")

		// The relay is paused before it can make the record, so the next holder must wait for it.
		check(s.t, old.Process().Pause(s.t.Context()))
		testwait.Until(s.t, "the end of its attempt", func() bool { return s.sessions("command = 'Query' AND NOT "+leavesEvidence) == "0" })
		_, err = backup.ExecContext(s.t.Context(), "UNLOCK TABLES")
		check(s.t, err)
		isIncomplete := func() (is bool) {
			_, err := backup.ExecContext(s.t.Context(), fmt.Sprintf("CALL holdfast_identify(); CALL holdfast_find_relay('%s', '', 0, @relay)", s.name))
			check(s.t, errors.Join(err, backup.QueryRowContext(s.t.Context(), "SELECT @relay IS NOT NULL").Scan(&is)))
			return is
		}
		if !isIncomplete() {
			s.t.Error("the next holder would overlook the connection")
		}
		check(s.t, old.Process().Resume())
		testwait.Until(s.t, "complete records", func() bool { return !isIncomplete() })

		revoke()
		s.client("true").expect(0)
		s.signal("wake")
		old.wait()
		s.want("SELECT COUNT(*) FROM item", "0")
	})
}

// With the gate apart, the command may create its database, and a restore leaves the gate alone.
func TestMySQLCommandCreatesItsDatabase(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.keepGateApart()
		s.exec("DROP DATABASE " + s.database)
		s.client(`mysql`+mysqlLogin+`-e "CREATE DATABASE $MYSQL_DATABASE";`+dropAndMake+mysql+`-e 'SHOW TABLES'`).lacks(0, "holdfast_gate")
	})
}

// Guards know a relayed connection by named locks of the control connection, which a new one must take again.
func TestMySQLLostControlConnection(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.install("--table", "item", "--lock", s.name)
		job := s.client(`(echo "SELECT 'paused';";` + awaitFile("wake") + `echo 'INSERT INTO item VALUES (1);') | ` + mysql)
		job.awaitText("paused")
		const control = "SELECT IFNULL(MAX(conn), 0) FROM holdfast_gate_connection WHERE relayed <> conn"
		lost := s.query(control)
		s.exec("KILL " + lost)
		testwait.Until(s.t, "another control connection", func() bool {
			id := s.query(control)
			return id != lost && id != "0" && s.sessions("command = 'Sleep' AND id = "+id) == "1"
		})
		s.signal("wake")
		job.expect(0)
		s.want("SELECT COUNT(*) FROM item", "1")
	})
}

// The relay serves a connection without a record only for the present holder. The next one could not end it.
func TestMySQLStaleHolderCannotConnect(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change, refusal string
		losesLease      bool
	}{
		"lost lease":  {"DELETE FROM holdfast_gate_connection", "have been replaced", true},
		"newer token": {"INSERT INTO holdfast_gate_intent SELECT lock_name, domain, slot, number + 1, token FROM holdfast_gate_mark", "stale token", false},
	} {
		t.Run(name, func(t *testing.T) {
			onBoth(t, func(s *mysqlShop) {
				// The holder learns of its loss from a keepalive, so the TTL is shorter than usual.
				old, revoke := s.stubborn(`set +e; trap 'echo signaled' TERM; echo started;`+awaitFile("wake")+
					mysql+`-e 'INSERT INTO item VALUES (1)'`, "--fence=MYSQL_HOST", "--ttl=40s", "--grace=20s")
				old.awaitText("started")
				s.exec(c.change)
				if c.losesLease {
					revoke()
					old.awaitText("signaled")
				}
				s.signal("wake")
				old.wait()
				s.want("SELECT COUNT(*) FROM item", "0")
				old.awaitText(c.refusal)
			})
		})
	}
}

// After a failover, the control connection may still reach the former primary, which cannot
// record a connection. The address may by then lead the command to the new one.
func TestMySQLFormerPrimaryAdmitsNoConnection(t *testing.T) {
	eachFlavor(t, func(t *testing.T, f *flavor) {
		s := f.newPrivateShop(t)
		job := s.client(`echo started;` + awaitFile("demoted") + mysql + `-e 'DO 0' || echo "exit code $?"; echo tried;` +
			awaitFile("promoted") + mysql + `-e 'INSERT INTO item SELECT COUNT(*) FROM holdfast_gate_connection WHERE conn = CONNECTION_ID()'`)
		job.awaitText("started")
		s.exec("SET GLOBAL read_only = 1")
		s.signal("demoted")
		job.awaitText("tried")
		s.exec("SET GLOBAL read_only = 0")
		s.signal("promoted")
		job.expect(0, "refused a connection", "read-only", "exit code 1")
		s.want("SELECT SUM(id) FROM item", "1")
	})
}
