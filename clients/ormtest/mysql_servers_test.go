//go:build integration && linux

package ormtest

import (
	"database/sql"
	"fmt"
	"path"
	"strings"
	"testing"

	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/mariatest"
	"holdfast/internal/testkit/testutil"
)

// The names of the databases that each MySQL runner is given. Only withGuard has a guard.
const (
	mysql             = "mysql"
	mariadb           = "mariadb"
	proxied           = "proxied"     // mysql, through a commitProxy
	noExecute         = "no-execute"  // mysql, as a user without that right
	noInsert          = "no-insert"   // mysql, as a user who may insert only into the table plain
	mysqlApart        = "mysql-apart" // the gate has a database of its own
	mariadbApart      = "mariadb-apart"
	withGuard         = "with-guard"
	rollbackOnTimeout = "rollback-on-timeout"
	notInstalled      = "not-installed"
	statementLog      = "statement-log" // binlog_format was changed after the installation
)

var mysqlRights = map[string]string{
	"app":     "SELECT, INSERT, UPDATE, DELETE, EXECUTE",
	noExecute: "SELECT, INSERT, UPDATE, DELETE",
	noInsert:  "SELECT, UPDATE, DELETE, EXECUTE",
}

// mysqlServers are shared by all rows, and so are the databases in which nothing commits.
type mysqlServers struct {
	mysql, mariadb, rollbackOnTimeout *mariatest.Server
	notInstalled, statementLog        mysqlDatabase
}

func startMySQLServers(t *testing.T) *mysqlServers {
	const binaryLog, longWaits = "--log-bin=binlog", "--innodb-lock-wait-timeout=120"
	// The default plugin needs TLS or a setting that differs in each driver.
	const native = "WITH mysql_native_password"
	s := &mysqlServers{
		mysql:             startWithUsers(t, mariatest.StartMySQL, native, binaryLog, longWaits),
		mariadb:           startWithUsers(t, mariatest.Start, "", longWaits),
		rollbackOnTimeout: startWithUsers(t, mariatest.StartMySQL, native, "--innodb-rollback-on-timeout", "--innodb-lock-wait-timeout=1"),
	}
	s.notInstalled = createMySQLDatabase(t, s.mysql)
	s.statementLog = createMySQLDatabase(t, startWithUsers(t, mariatest.StartMySQL, native, binaryLog)).install(t)
	s.statementLog.exec(t, "SET GLOBAL binlog_format = STATEMENT")
	return s
}

func startWithUsers(t *testing.T, start func(...string) (*mariatest.Server, error), plugin string, options ...string) *mariatest.Server {
	server := must(start(append(options, "--lock-wait-timeout=60")...))(t)
	t.Cleanup(func() { _ = server.Stop() })
	admin := testutil.OpenDB(t, "mysql", server.DSN(""))
	for user := range mysqlRights {
		must(admin.Exec(fmt.Sprintf("CREATE USER '%s' IDENTIFIED %s BY 'secret'", user, plugin)))(t)
	}
	return server
}

type mysqlDatabase struct {
	name, user, address string // for the runner
	admin, app          *sql.DB
	gatePrefix          string // empty unless the gate is apart
}

func (d mysqlDatabase) url() string {
	return fmt.Sprintf("mysql://%s:secret@%s/%s", d.user, d.address, d.name)
}

func (d mysqlDatabase) reachedBy(user, address string) mysqlDatabase {
	d.user, d.address = user, address
	return d
}

func (s *mysqlServers) createDatabases(t *testing.T, lock string) (map[string]mysqlDatabase, *commitProxy) {
	main := createMySQLDatabase(t, s.mysql).install(t)
	proxy := startCommitProxy(t, main.address)
	databases := map[string]mysqlDatabase{
		mysql:             main,
		mariadb:           createMySQLDatabase(t, s.mariadb).install(t),
		mysqlApart:        createMySQLDatabase(t, s.mysql).installApart(t),
		mariadbApart:      createMySQLDatabase(t, s.mariadb).installApart(t),
		proxied:           main.reachedBy(main.user, proxy.address),
		noExecute:         main.reachedBy(noExecute, main.address),
		noInsert:          main.reachedBy(noInsert, main.address),
		withGuard:         createMySQLDatabase(t, s.mysql).install(t),
		rollbackOnTimeout: createMySQLDatabase(t, s.rollbackOnTimeout).install(t),
		notInstalled:      s.notInstalled,
		statementLog:      s.statementLog,
	}
	check(t, sqlgate.GuardMySQLTable(t.Context(), databases[withGuard].admin, "guarded", lock))
	return databases, proxy
}

func createMySQLDatabase(t *testing.T, server *mariatest.Server) mysqlDatabase {
	dsn := server.Database(t)
	d := mysqlDatabase{name: path.Base(dsn), user: "app", address: fmt.Sprint("127.0.0.1:", server.Port())}
	d.admin = testutil.OpenDB(t, "mysql", dsn)
	d.app = testutil.OpenDB(t, "mysql", must(mysqlDSN(d.url()))(t))
	for _, table := range []string{"guarded", "plain", "scratch"} {
		d.exec(t, "CREATE TABLE "+table+" (id varchar(64) PRIMARY KEY)")
	}
	for user, rights := range mysqlRights {
		d.exec(t, fmt.Sprintf("GRANT %s ON %s.* TO '%s'", rights, d.name, user))
	}
	d.exec(t, "GRANT DROP ON scratch TO app") // for TRUNCATE
	d.exec(t, "GRANT INSERT ON plain TO '"+noInsert+"'")
	return d
}

func (d mysqlDatabase) install(t *testing.T) mysqlDatabase {
	check(t, sqlgate.InstallMySQL(t.Context(), d.admin))
	return d
}

func (d mysqlDatabase) installApart(t *testing.T) mysqlDatabase {
	d.gatePrefix = d.name + "_holdfast."
	d.exec(t, "CREATE DATABASE "+d.name+"_holdfast")
	d.exec(t, "GRANT "+mysqlRights["app"]+" ON "+d.gatePrefix+"* TO app")
	return d.install(t)
}

func (d mysqlDatabase) exec(t *testing.T, text string) {
	t.Helper()
	must(d.admin.Exec(text))(t)
}

// awaitNoTransaction waits for the transactions that have used the tables. Polling
// INNODB_TRX would not work, because the server refreshes it only when nobody reads it.
func (d mysqlDatabase) awaitNoTransaction(t *testing.T) {
	t.Helper()
	conn := must(d.admin.Conn(t.Context()))(t)
	defer conn.Close()
	// Holding one table while waiting for the other could block the transaction.
	for _, table := range []string{"guarded", "plain"} {
		must(conn.ExecContext(t.Context(), "LOCK TABLES "+table+" WRITE"))(t)
		must(conn.ExecContext(t.Context(), "UNLOCK TABLES"))(t)
	}
}

// takeRows returns the committed IDs of guarded and then plain, and deletes the rows.
func (d mysqlDatabase) takeRows(t *testing.T) string {
	t.Helper()
	d.awaitNoTransaction(t)
	const list = "(SELECT IFNULL(GROUP_CONCAT(id ORDER BY id SEPARATOR ' '), '') FROM "
	var inGuarded, inPlain string
	check(t, d.admin.QueryRow("SELECT "+list+"guarded), "+list+"plain)").Scan(&inGuarded, &inPlain))
	if inGuarded != "" {
		d.exec(t, "TRUNCATE guarded") // runs no trigger
	}
	if inPlain != "" {
		d.exec(t, "DELETE FROM plain")
	}
	return strings.TrimSpace(inGuarded + " " + inPlain)
}
