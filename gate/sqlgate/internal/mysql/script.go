package mysql

import (
	"embed"
	"regexp"
	"slices"
	"strings"
	"sync"

	"holdfast/gate/sqlgate/internal/mariadb"
)

//go:embed *.sql
var files embed.FS

// Copies lists the clients' copies of the install script, relative to the repository's root.
var Copies = []string{
	"clients/python/src/holdfast/gates/mysql.sql",
	"clients/node/sql/mysql.sql",
	"clients/java/holdfast-client/src/main/resources/holdfast/jdbc/mysql.sql",
}

// RefusalCopies lists the clients' copies of mysqlsetup.RefusalSQL.
var RefusalCopies = []string{
	"clients/python/src/holdfast/gates/mysql-refusal.sql",
	"clients/node/sql/mysql-refusal.sql",
	"clients/java/holdfast-client/src/main/resources/holdfast/jdbc/mysql-refusal.sql",
}

// A Script is a list of statements for one connection.
type Script []string

// String returns the script in the format of the mysql client.
func (s Script) String() string {
	var text strings.Builder
	for _, statement := range s {
		statement = strings.TrimSpace(strings.ReplaceAll(statement, "\r", ""))
		if strings.HasSuffix(statement, "/") {
			statement += " " // keeps the end of a comment apart from the delimiter
		}
		text.WriteString(statement + "//\n\n")
	}
	return "DELIMITER //\n" + text.String() + "DELIMITER ;\n"
}

// InstallScript creates or upgrades the tables and procedures. Holders may be running, so each
// procedure follows those that it calls, and nobody can join before every way to raise a mark evicts.
func InstallScript() Script {
	// An installed holdfast_inspect may be newer, so it has its say before it is replaced.
	inspect := read("inspect")
	createInspect := strings.Replace(inspect[len(inspect)-1], createProcedure, "CREATE PROCEDURE IF NOT EXISTS ", 1)
	return slices.Concat(
		read("single"),
		withSettings(Script{createInspect, "CALL holdfast_inspect(5)"}, read("check")),
		Script{"CALL holdfast_check(TRUE)"},
		withSettings(inspect, read("evidence"), mariadb.Tables(),
			read("tables", "judge", "carry", "guard", "kill", "evict", "move", "adopt", "promise"),
			suspectCopy(),
			read("arm", "suspect", "join", "relay", "block")),
	)
}

const armProcedure = "holdfast_arm"

// suspectCopy defines holdfast_find_suspect again, under the name by which holdfast_arm calls it. The last
// release's installer compares the body of holdfast_arm, and would have to replace one that calls the original.
func suspectCopy() Script {
	const create = createProcedure + "holdfast_find_suspect"
	statements := read("suspect")
	_, definition, _ := strings.Cut(statements[len(statements)-1], create)
	definition = strings.Replace(definition, "COMMENT 'holdfast revision 5'\n", "", 1)
	return replacing("-- The copy of holdfast_find_suspect that holdfast_arm calls.\n" + create + "_copy" + definition)
}

const restoreSettings = "SET sql_mode = @holdfast_mode, lock_wait_timeout = @holdfast_wait"

// withSettings runs definitions in strict mode, which a procedure or trigger keeps. It also
// limits their wait for a metadata lock, because other statements queue behind them.
func withSettings(parts ...Script) Script {
	return slices.Concat(
		Script{
			"SET @holdfast_mode = @@sql_mode, @holdfast_wait = @@lock_wait_timeout",
			"SET sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION', lock_wait_timeout = 10",
		},
		slices.Concat(parts...),
		Script{restoreSettings},
	)
}

// MariaDB replaces a procedure atomically, and keeps its grants. MySQL must drop it first, and a
// script cannot make that conditional. It therefore drops only those that have a revision in
// their comment, or a correction. A release that changes a procedure gives it the next revision, also in
// InstallScript, unless the last release's script must still pass: see correctionOf.
const (
	createProcedure = "CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ "
	dropProcedure   = "/*!80029 DROP PROCEDURE IF EXISTS "
)

var (
	createdProcedure = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(regexp.QuoteMeta(createProcedure) + `(\w+)`)
	})
	revisionComment = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`holdfast revision \d+`) })
	dataAccess      = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`(?m)^(READS|MODIFIES) SQL DATA$`) })

	macros = strings.NewReplacer(
		"CREATE PROCEDURE holdfast_", createProcedure+"holdfast_",
		"{{store}}", strings.TrimSpace(readFile("store")),
		"{{key d n}}", mariadb.JoinKey("guarded", "d", "n"),
		"{{key d seen}}", mariadb.JoinKey("guarded", "d", "seen"),
		"{{key former seen}}", mariadb.JoinKey("guarded", "former", "seen"),
		"{{key joined}}", mariadb.JoinKey("guarded", "'joined'", "CONNECTION_ID()"),
		"{{key joined id}}", mariadb.JoinKey("guarded", "'joined'", "id"),
		"{{key relay}}", mariadb.JoinKey("guarded", "'relay'", "0"),
		"{{key offered}}", mariadb.JoinKey("guarded", "LEFT(SUBSTRING_INDEX(offered, '@', -1), 32)", "SUBSTRING_INDEX(offered, '@', 1)"),
	)
)

// dropOnMySQL returns a statement that does nothing on MariaDB.
func dropOnMySQL(procedure string) string { return dropProcedure + procedure + " */ /*M! DO 0 */" }

// correctionOf returns the data access that a procedure declares, if any. It marks a procedure that was
// corrected within its revision. Servers do not enforce it, and show it even to users who may not read the body.
//
// Another revision would fail released installers: their scripts refuse a gate above revision 5, and their
// clients must replace a procedure with another comment, which MySQL forbids if it is an administrator's.
func correctionOf(create string) string { return dataAccess().FindString(create) }

// replacing returns a statement, after a DROP if it creates a procedure that has changed since its first release.
func replacing(statement string) Script {
	if !revisionComment().MatchString(statement) && correctionOf(statement) == "" {
		return Script{statement}
	}
	return Script{dropOnMySQL(createdProcedure().FindStringSubmatch(statement)[1]), statement}
}

// read returns the statements of the named files.
func read(names ...string) (s Script) {
	for _, name := range names {
		for statement := range strings.SplitSeq(strings.TrimSuffix(macros.Replace(readFile(name)), "//\n"), "//\n") {
			s = append(s, replacing(statement)...)
		}
	}
	return s
}

func readFile(name string) string {
	data, err := files.ReadFile(name + ".sql")
	if err != nil {
		panic(err)
	}
	return strings.ReplaceAll(string(data), "\r", "")
}
