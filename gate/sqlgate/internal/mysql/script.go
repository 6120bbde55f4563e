package mysql

import (
	"embed"
	"slices"
	"strings"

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

// A Script is a list of statements for one connection.
type Script []string

// String returns the script in the format of the mysql client.
func (s Script) String() string {
	var text strings.Builder
	for _, statement := range s {
		text.WriteString(strings.TrimSpace(strings.ReplaceAll(statement, "\r", "")) + "//\n\n")
	}
	return "DELIMITER //\n" + text.String() + "DELIMITER ;\n"
}

// InstallScript creates the tables and procedures. It checks the server before it
// replaces anything that running programs use.
func InstallScript() Script {
	return slices.Concat(
		withSettings(read("check")),
		Script{"CALL holdfast_check(TRUE)"},
		withSettings(mariadb.Tables(), read("writer", "judge", "carry", "arm", "move")),
	)
}

// withSettings runs definitions in strict mode, which a procedure or trigger keeps. It also
// limits their wait for a metadata lock, because other statements queue behind them.
func withSettings(parts ...Script) Script {
	return slices.Concat(
		Script{
			"SET @holdfast_mode = @@sql_mode, @holdfast_wait = @@lock_wait_timeout",
			"SET sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION', lock_wait_timeout = 10",
		},
		slices.Concat(parts...),
		Script{"SET sql_mode = @holdfast_mode, lock_wait_timeout = @holdfast_wait"},
	)
}

// createProcedure never leaves a running writer without a procedure, as DROP would. MariaDB
// replaces it atomically, and keeps its grants. MySQL cannot, and keeps the one that it has:
// a release that changes a procedure must add its own upgrade step.
const createProcedure = "CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_"

// read returns the statements of the named files.
func read(names ...string) (s Script) {
	expand := strings.NewReplacer("CREATE PROCEDURE holdfast_", createProcedure, "{{raise}}\n", readFile("raise"))
	for _, name := range names {
		text := expand.Replace(readFile(name))
		s = append(s, strings.Split(strings.TrimSuffix(text, "//\n"), "//\n")...)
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
