//go:build integration

package commandtest

import "testing"

const (
	insertItem = mysql + `-e 'INSERT INTO item VALUES (1)'`
	// gateObjectsSQL counts the gate's tables and procedures in the application's database.
	gateObjectsSQL = `SELECT (SELECT COUNT(*) FROM information_schema.ROUTINES WHERE routine_schema = DATABASE())
+ (SELECT COUNT(*) FROM information_schema.TABLES WHERE table_schema = DATABASE() AND table_name <> 'item')`
)

// wantRefusals expects that no use of the gate starts its command.
func (s *mysqlShop) wantRefusals(remedy string) {
	s.t.Helper()
	const script = "echo has begun"
	for _, flag := range []string{"--fence=MYSQL_HOST", "--arm=mysql"} {
		for _, verb := range []string{"run", "elect"} {
			c := s.start(binary, verb, s.name, "--ttl=5m", flag, "--", "sh", "-c", script)
			c.expect(1, remedy)
			c.lacks(1, "has begun")
		}
	}
}

// The successor's user could not see the gate, and installed another in the application's database.
// The holder that it had replaced then wrote after it, and exited with 0.
func TestMySQLInstallsNoGateAmongTheApplicationsTables(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.removeGate()
		s.wantRefusals("create " + s.database + "_holdfast")
		s.createGateDatabase()
		old, revoke := s.stubborn(`(echo "SELECT 'paused';";`+awaitFile("wake")+`echo 'INSERT INTO item VALUES (9);') | `+mysql, "--fence=MYSQL_HOST")
		old.awaitText("paused")
		revoke()
		next := s.as("next", "ALL")
		next.wantRefusals("grant this user")
		s.want(gateObjectsSQL, "0")

		s.exec("GRANT ALL ON " + s.database + "_holdfast.* TO next" + s.database)
		s.exec("GRANT PROCESS, SUPER ON *.* TO next" + s.database)
		next.client(insertItem).expect(0)
		s.signal("wake")
		old.expect(79)
		s.want("SELECT GROUP_CONCAT(id) FROM item", "1")
		s.want(gateObjectsSQL, "0")
	})
}

// A restored dump brought a gate into the application's database. The successor armed that one, past the holder.
func TestMySQLRefusesTwoGates(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.sh(mysqldump + `--routines >` + dumpFile).expect(0)
		s.keepGateApart()
		s.run("true", "--arm=mysql").expect(0)
		s.client(mysql+`<`+dumpFile).expect(0, "the next run will be refused")
		s.wantRefusals("both have a gate")
		for _, command := range []string{"sql install", "init --kind mysql", "show --kind mysql --lock " + s.name} {
			s.sh("holdfast gate "+command).expect(1, "both have a gate")
		}
		s.removeGate()
		s.client(insertItem).lacks(0, "gate")
	})
}

// A database for the gate attracts none that is already installed, even while a migration has dropped its tables.
func TestMySQLGateStaysWhereItIs(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.createGateDatabase()
		s.client(insertItem).lacks(0, "gate")
		dropTables := mysql + `-e "SELECT CONCAT('DROP TABLE ', table_name, ';') FROM information_schema.TABLES WHERE table_schema = DATABASE()" | ` + mysql
		s.client(dropTables).expect(0)
		s.sh(dropTables).expect(0)
		s.client(isArmed).expect(0, "armed")
		s.want("SELECT COUNT(*) FROM information_schema.TABLES WHERE table_schema = CONCAT(DATABASE(), '_holdfast')", "0")
	})
}
