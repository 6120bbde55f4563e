//go:build integration

package commandtest

import (
	"syscall"
	"testing"

	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/base/mysqlsetup"
	"holdfast/internal/testkit/testwait"
)

// announceSuccessor is the first step of arming the next token.
const announceSuccessor = "INSERT INTO holdfast_gate_intent SELECT lock_name, domain, slot, number + 1, token FROM holdfast_gate_mark"

// After lock revoke --now, the gate can know of a successor while the holder still trusts its lease.
func TestMySQLSupersededRelayForwardsNothing(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		const connectAgain = mysql + `-e 'DO 0' || true;` // makes the relay ask the gate
		job := s.client(`(echo "SELECT 'paused';";` + awaitFile("wake") + connectAgain + `echo 'INSERT INTO item VALUES (1);') | ` + mysql)
		job.awaitText("paused")
		control := s.query("SELECT conn FROM holdfast_gate_connection WHERE relayed <> conn")
		s.exec(announceSuccessor)
		s.exec("KILL " + control)
		s.awaitNoSession("id = " + control)
		s.signal("wake")
		job.expect(79, "stale token")
		s.want("SELECT COUNT(*) FROM item", "0")
	})
}

// The successor may have found the records complete already, and would overlook the connection.
func TestMySQLUnrecordedConnectionIsRefusedAfterAnAnnouncement(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		const admit = mysql + `-e 'SELECT lock_name, token INTO @name, @token FROM holdfast_gate_mark;
CALL holdfast_admit_unrecorded(@name, @token, CONNECTION_ID())'`
		s.client("true").expect(0)
		s.sh(admit).expect(0)
		s.exec(announceSuccessor)
		s.sh(admit).expect(1, "ZHF15")
	})
}

// A SELECT that a dead relay has left running can write through a stored function.
func TestMySQLQueryIsAwaitedIfAFunctionCouldWrite(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.install()
		s.exec("CREATE DEFINER = " + s.name + " FUNCTION fill(n int) RETURNS int BEGIN INSERT INTO item VALUES (n); RETURN n; END")
		s.sh(`exec ` + mysql + `-e 'SELECT SLEEP(3600), fill(1)'`)
		s.awaitSession("info LIKE 'SELECT SLEEP%'")
		id := s.query("SELECT id FROM information_schema.PROCESSLIST WHERE db = DATABASE() AND info LIKE 'SELECT SLEEP%'")
		defer s.exec("KILL " + id)
		const find = mysql + `-e "SET @dead_relay = 1; CALL holdfast_find_suspect('job', '', 1, @dead_relay, @id); SELECT CONCAT('<', @id, '>')"`
		s.sh(find).expect(0, "<"+id+">")
	})
}

// The run could not delete its records, so it looked like a killed one.
func TestMySQLCleanEndDuringABackup(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		job := s.client(`(echo "SELECT 'started';";` + awaitFile("exit") + `) | ` + mysql + `;` + mysql + `-e 'DO 0'`)
		job.awaitText("started")
		finish := s.startBackup()
		s.sh(`exec ` + mysql + `-e 'DO SLEEP(3600)'`)
		s.awaitSession("info = 'DO SLEEP(3600)'")
		s.signal("exit")
		job.expect(0)
		next := s.client("true", "--wait=50s")
		next.awaitText("a backup or another session")
		finish()
		next.expect(0)
		s.awaitSession("info = 'DO SLEEP(3600)'")
	})
}

// A run that had lost its lock left its record too, although it had ended its connections.
func TestMySQLRevokedRunLeavesNoRecord(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		old, revoke := s.stubborn(`trap - TERM; echo started; exec sleep 3600`, "--fence=MYSQL_HOST", "--ttl=30s", "--grace=5s")
		old.awaitText("started")
		revoke()
		old.expect(79)
		s.want("SELECT COUNT(*) FROM holdfast_gate_connection", "0")
	})
}

// Only the relay knew the connection, so successors waited for as long as it was paused.
// No unrelated statement runs here: now and then, the successor also waits for one, as after a killed run.
func TestMySQLPausedDuringABackup(t *testing.T) {
	t.Parallel()
	for name, flags := range map[string][]string{
		"one-relay":    {"--fence=MYSQL_HOST"},
		"second-relay": {"--fence=DATABASE_URL", "--fence=MYSQL_HOST"},
	} {
		t.Run(name, func(t *testing.T) {
			onBoth(t, func(s *mysqlShop) {
				insert, release := s.brake()
				defer release()
				old, revoke := s.stubborn(`echo started;`+awaitFile("go")+mysql+`-e "`+patient+insert+`"`, flags...)
				old.awaitText("started")
				finish := s.startBackup()
				s.signal("go")
				s.awaitSession("info LIKE 'INSERT INTO item%'")
				check(s.t, old.Process().Pause(s.t.Context()))
				finish()
				revoke()
				s.client("true", "--wait=50s").expect(0)
				if s.sessions("info LIKE 'INSERT INTO item%'") != "0" {
					s.t.Error("the statement has survived the takeover")
				}
			})
		})
	}
}

// Completing the records released their named lock again, if the relay had no connection left.
func TestMySQLIdleRelayIsCompleteAfterABackup(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		job := s.client(`echo started;` + awaitFile("go") + mysql + `-e 'DO 0'; echo idle; exec sleep 3600`)
		job.awaitText("started")
		finish := s.startBackup()
		s.signal("go")
		job.awaitText("idle")
		finish()
		isComplete := mysql + `-e "CALL holdfast_identify(); CALL holdfast_find_relay('` + s.name + `', '', 0, @relay); SELECT @relay" | grep NULL`
		s.sh(`until ` + isComplete + `; do sleep 0.3; done`).expect(0)
	})
}

// The move deleted the killed run's records, so the next holder waited for nothing.
func TestMySQLMoveKeepsTheEvidenceOfAKilledRun(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		old, revoke := s.stubborn(`echo started; exec sleep 3600`, "--fence=MYSQL_HOST")
		old.awaitText("started")
		insert, release := s.brake()
		s.sh(mysql + `-e "` + patient + insert + `"`) // it has no record
		s.awaitSession("info LIKE 'INSERT INTO item%'")
		check(s.t, old.Signal(syscall.SIGKILL))
		revoke()

		ctx := s.t.Context()
		gate, err := sqlgate.NewMySQL(ctx, s.db, sqlgate.Config{Lock: s.name, Bound: sqlgate.DefaultBound})
		check(s.t, err)
		state, err := gate.Show(ctx)
		check(s.t, err)
		token, err := fence.ParseToken(s.query("SELECT token FROM holdfast_gate_mark"))
		check(s.t, err)
		token.Domain[0]++
		check(s.t, gate.Move(ctx, fence.Move{From: state.Active, Expected: state.Tokens(state.Active), To: token.Domain, Token: token}))
		token.Number++
		if err := gate.Arm(ctx, token); mysqlsetup.ObstacleOf(err) != mysqlsetup.Suspect {
			s.t.Errorf("the arming has not waited for the statement: %v", err)
		}
		release()
		testwait.Until(s.t, "the arming", func() bool { return gate.Arm(ctx, token) == nil })
	})
}

// The relay refused the connection after one lock timeout.
func TestMySQLLostControlConnectionDuringABackup(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		job := s.client(`echo started;` + awaitFile("go") + `(sleep 4; echo waited) & ` + mysql + `-e 'INSERT INTO item VALUES (1)'`)
		job.awaitText("started")
		finish := s.startBackup()
		s.exec("KILL " + s.query("SELECT conn FROM holdfast_gate_connection"))
		s.signal("go")
		job.awaitText("waited")
		finish()
		job.expect(0)
		s.want("SELECT COUNT(*) FROM item", "1")
	})
}
