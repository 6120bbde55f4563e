//go:build integration

package commandtest

import "testing"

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
		job.expect(1, "stale token")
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
