//go:build integration

package commandtest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"holdfast/internal/testkit/testbin"
)

const (
	// releasedScript runs a release's printed script. Call useRelease first.
	releasedScript = `"$RELEASED" gate sql install --kind mysql --print >"$SCRATCH/script";` + mysql + `<"$SCRATCH/script"`

	armInSQL = mysql + `-e "CALL holdfast_arm('$HOLDFAST_LOCK', '$HOLDFAST_TOKEN')"`
	// schemaSQL changes with any procedure or table of the database.
	schemaSQL = `SELECT CONCAT_WS(' ',
  (SELECT SUM(CRC32(CONCAT_WS(' ', routine_name, definer, created, routine_definition))) FROM information_schema.ROUTINES WHERE routine_schema = DATABASE()),
  (SELECT SUM(CRC32(CONCAT(table_name, create_time))) FROM information_schema.TABLES WHERE table_schema = DATABASE()))`
	// correctedSQL counts the three procedures that release 0.13.0 has corrected.
	correctedSQL = `SELECT COUNT(*) FROM information_schema.ROUTINES WHERE routine_schema = DATABASE() AND (
  routine_name = 'holdfast_arm' AND routine_definition LIKE '%LOCK IN SHARE MODE%'
  OR routine_name = 'holdfast_guard' AND routine_definition LIKE '%IF seen IS NULL%'
  OR routine_name = 'holdfast_outcome' AND routine_definition LIKE '%UNTIL expired IS NULL%')`
)

// recordedScripts run the install script that follows a release's dump in its fixture. The last is also that of 0.12.0.
var recordedScripts = map[string]string{
	"0.7.0":  recordedScript("0a285e96"),
	"0.8.0":  recordedScript("1663d4ea"),
	"0.11.0": recordedScript("974a51a5"),
}

func recordedScript(commit string) string {
	fixture := "../../../../test/compat/testdata/" + commit + "/guards-mysql.sql"
	return `sed -n '/^DELIMITER \/\//,$p' ` + fixture + ` | sed '/^CALL holdfast_check_column\|^CREATE TRIGGER/,$d' | ` + mysql
}

// useRelease returns a release's command, which scripts then find in RELEASED.
func (s *mysqlShop) useRelease(commit string) string {
	program := testbin.Released(s.t, commit)
	s.setenv("RELEASED=" + program)
	return program
}

func (s *mysqlShop) clone() *mysqlShop {
	inner, outer := *s.shop, *s
	inner.env, outer.shop = slices.Clone(s.env), &inner
	return &outer
}

// released returns the same shop, whose runs are those of a release.
func (s *mysqlShop) released(commit string) *mysqlShop {
	old := s.clone()
	old.program = old.useRelease(commit)
	return old
}

// as returns the same shop for a new user, who has some rights on its database.
func (s *mysqlShop) as(role, rights string) *mysqlShop {
	user, other := role+s.database, s.clone()
	s.exec(fmt.Sprintf(`CREATE USER %[1]s IDENTIFIED BY "%[2]s"; GRANT %[3]s ON %[4]s.* TO %[1]s`, user, password, rights, s.database))
	url := strings.Replace(s.url("mysql"), s.name, user, 1)
	other.setenv("MYSQL_USER="+user, "DATABASE_URL="+url, "HOLDFAST_DSN="+url)
	return other
}

// Runs used gates whose guards could accept every write. Upgrading one instead makes other clients miss
// holdfast_arm on MySQL, and gives the procedures another definer, which can fail the owner's backup.
func TestMySQLRefusesAnOutdatedGate(t *testing.T) {
	t.Parallel()
	for release, script := range recordedScripts {
		t.Run(release, func(t *testing.T) {
			onBoth(t, func(owner *mysqlShop) {
				owner.removeGate()
				owner.sh(script).expect(0)
				before := owner.query(schemaSQL)
				job := owner.as("job", "SELECT, INSERT, UPDATE, DELETE, EXECUTE")
				owner.wantRefusals("holdfast gate sql install")
				job.wantRefusals("holdfast gate sql install")
				owner.want(schemaSQL, before)

				owner.install()
				owner.want(correctedSQL, "3")
				job.client(insertItem).lacks(0, "gate")
				owner.sh(mysqldump+`--routines`).expect(0, "holdfast_arm")
			})
		})
	}
}

// A migration may contain the script of any release.
func TestMySQLRunUndoesItsCommandsDowngrade(t *testing.T) {
	t.Parallel()
	for release, script := range recordedScripts {
		t.Run(release, func(t *testing.T) {
			onBoth(t, func(s *mysqlShop) {
				s.client(script).expect(0, "installed it again")
				s.want(correctedSQL, "3")
				s.client(dropAndMake+script).expect(0, "installed it again")
				s.want(correctedSQL, "3")
				s.client("true").lacks(0, "gate")
			})
		})
	}
}

// An operator's script during a run is no work of its command.
func TestMySQLRunLeavesAnotherUsersDowngrade(t *testing.T) {
	onBoth(t, func(owner *mysqlShop) {
		job := owner.as("job", "ALL").client(mysql + `-e 'SELECT "started"';` + awaitFile("exit"))
		job.awaitText("started")
		owner.sh(recordedScripts["0.8.0"]).expect(0)
		before := owner.query(schemaSQL)
		owner.signal("exit")
		job.expect(0, "until its owner has run")
		owner.want(schemaSQL, before)

		// This user cannot read the procedure, whose revision is the current one.
		owner.as("admin", "ALL").install()
		owner.want(correctedSQL, "3")
	})
}

// administrator returns the same shop for a new user with every right.
func (s *mysqlShop) administrator() *mysqlShop {
	admin := s.as("admin", "ALL")
	s.exec("GRANT ALL ON *.* TO admin" + s.database)
	return admin
}

func TestMySQLAdministratorsUpgradeKeepsTheOwnersBackup(t *testing.T) {
	onBoth(t, func(owner *mysqlShop) {
		owner.removeGate()
		owner.sh(recordedScripts["0.8.0"]).expect(0)
		owner.administrator().install()
		owner.want(correctedSQL, "3")
		owner.sh(mysqldump+`--routines`).expect(0, "holdfast_find_suspect_copy")
	})
}

// An application may install at each start.
func TestMySQLOwnerInstallsOverAnAdministratorsGate(t *testing.T) {
	onBoth(t, func(owner *mysqlShop) {
		owner.removeGate()
		owner.useRelease(testbin.LastRelease(t))
		owner.administrator().sh(releasedScript).expect(0)
		for range 2 {
			owner.install()
			owner.client(mysql+`-e 'INSERT INTO item VALUES (1)'`).lacks(0, "gate")
		}
		owner.want("SELECT COUNT(*) FROM item", "2")
	})
}

// A routine is what the operators of a database do with separate users.
type routine struct{ owner, job, backup *mysqlShop }

// clientsWork writes through this release and the last, with the relay and with a fenced block.
func (r routine) clientsWork(when string) {
	r.owner.t.Log(when)
	const block = `-e "BEGIN; CALL holdfast_carry('$HOLDFAST_LOCK', '$HOLDFAST_TOKEN'); INSERT INTO item VALUES (1); CALL holdfast_seal(); COMMIT"`
	r.owner.exec("DELETE FROM item")
	before := r.owner.query(schemaSQL)
	for _, job := range []*mysqlShop{r.job, r.job.released(testbin.LastRelease(r.owner.t))} {
		job.client(mysql+`-e 'INSERT INTO item VALUES (1)'`).lacks(0, "gate")
		job.run(mysql+block, "--arm=mysql").expect(0)
	}
	r.owner.want("SELECT COUNT(*) FROM item", "4")
	r.owner.want(schemaSQL, before)
}

// backUp calls during while the backup user's dump is under way.
func (r routine) backUp(name, options string, during func()) {
	file := `"$SCRATCH/` + name + `.sql"`
	dump := r.backup.sh(`(` + mysqldump + `--routines ` + options + ` && touch ` + file + `.ok) |
(dd bs=1000 count=100 iflag=fullblock 2>/dev/null; echo begun >&2;` + awaitFile(name) + `cat) >` + file + `; test -e ` + file + `.ok`)
	dump.awaitText("begun")
	during()
	r.owner.signal(name)
	dump.expect(0)
}

func TestMySQLOperatorsRoutineAcrossReleases(t *testing.T) {
	eachFlavor(t, func(t *testing.T, f *flavor) {
		owner := f.newShop(t)
		owner.removeGate()
		owner.useRelease(testbin.LastRelease(t))
		r := routine{owner, owner.as("job", "SELECT, INSERT, UPDATE, DELETE, EXECUTE"), owner.as("backup", "SELECT, LOCK TABLES, SHOW VIEW, TRIGGER")}
		readRoutines := map[string]string{"MySQL": "SHOW_ROUTINE ON *.*", "MariaDB": "SELECT ON mysql.proc"}
		owner.exec("GRANT " + readRoutines[f.name] + " TO backup" + owner.database)
		owner.exec("CREATE TABLE archive (content longblob); INSERT INTO archive VALUES (REPEAT('x', 1000000))")

		owner.sh(releasedScript).expect(0)
		r.backUp("old", "--single-transaction", func() { r.clientsWork("during a backup of the last release's gate") })
		owner.install()
		r.backUp("new", "--single-transaction", func() { r.clientsWork("during a backup of the upgraded gate") })

		job := r.job.client(`echo started;` + awaitFile("go") + countItems + `;` + mysql + `-e 'INSERT INTO item VALUES (1)'`)
		job.awaitText("started")
		r.backUp("locking", "", func() {
			owner.signal("go")
			job.awaitText("4 rows")
		})
		job.expect(0)
		owner.want("SELECT COUNT(*) FROM item", "5")

		owner.sh(releasedScript).expect(0)
		r.clientsWork("after the last release's script")
		owner.install()
		for _, name := range []string{"old", "new", "locking"} {
			owner.sh(mysql + `<"$SCRATCH/` + name + `.sql"`).expect(0)
			r.clientsWork("after restoring the backup " + name)
		}
		owner.sh(mysqldump+`--routines`).expect(0, "holdfast_arm")
	})
}
