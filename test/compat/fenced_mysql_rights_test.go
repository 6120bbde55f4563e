//go:build integration

package compat

import (
	"database/sql"
	"fmt"
	"path"
	"strings"
	"testing"

	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/mariatest"
	"holdfast/internal/testkit/testbin"
)

// An olderMySQLGate is a database whose gate root has installed with the last release.
type olderMySQLGate struct {
	server        *mariatest.Server
	db            *sql.DB
	name, servers string
}

func newOlderMySQLGate(t *testing.T) olderMySQLGate {
	server := mariatest.SharedMySQL(t)
	dsn := server.Database(t)
	g := olderMySQLGate{server: server, db: openDB(t, "mysql", dsn+"?multiStatements=true"), name: path.Base(dsn)}
	g.servers = startMembers(t, testbin.Holdfast(t), false).Endpoints()
	run(t, nil, lastRelease().binary(t), "gate", "sql", "install", "--dsn", server.URL(g.name))
	return g
}

func (g olderMySQLGate) job(binary, user string) *proc.Program {
	return &proc.Program{
		Args: []string{binary, "run", "job", "--server", g.servers, "--ttl", "5m", "--wait", "3s", "--fence", "MYSQL_HOST", "--", "true"},
		Env:  []string{"MYSQL_HOST=127.0.0.1", fmt.Sprint("MYSQL_TCP_PORT=", g.server.Port()), "MYSQL_USER=" + user, "MYSQL_DATABASE=" + g.name, "HOLDFAST_ALLOW_UNUSED_FENCE=1"},
	}
}

// MySQL replaces a procedure by dropping it, with its grants.
func TestRunKeepsGrantsOnSingleMySQLProcedures(t *testing.T) {
	g := newOlderMySQLGate(t)
	must(g.db.Exec(fmt.Sprintf(`CREATE USER app%[1]s, owner%[1]s; GRANT ALL ON %[1]s.* TO owner%[1]s;
GRANT EXECUTE ON PROCEDURE %[1]s.holdfast_arm TO app%[1]s`, g.name)))(t)
	for _, user := range []string{"owner" + g.name, "root"} {
		check(t, g.job(testbin.Holdfast(t), user).Run())
		var grants int
		check(t, g.db.QueryRow(`SELECT COUNT(*) FROM mysql.procs_priv WHERE user = ?`, "app"+g.name).Scan(&grants))
		if grants != 1 {
			t.Fatalf("a run as %s has removed the application's grant", user)
		}
	}
}

// The install dropped holdfast_arm with its grants, and so locked out a released holder.
func TestInstallKeepsGrantsOnSingleMySQLProcedures(t *testing.T) {
	g := newOlderMySQLGate(t)
	user := "app" + g.name
	var names string
	must(g.db.Exec(fmt.Sprintf(`CREATE USER %[1]s; GRANT SELECT, INSERT, UPDATE, DELETE ON %[2]s.* TO %[1]s`, user, g.name)))(t)
	check(t, g.db.QueryRow(`SELECT GROUP_CONCAT(routine_name) FROM information_schema.ROUTINES WHERE routine_schema = DATABASE()`).Scan(&names))
	for procedure := range strings.SplitSeq(names, ",") {
		must(g.db.Exec(fmt.Sprintf("GRANT EXECUTE ON PROCEDURE %s TO %s WITH GRANT OPTION", procedure, user)))(t)
	}
	check(t, g.job(lastRelease().binary(t), user).Run())
	run(t, nil, testbin.Holdfast(t), "gate", "sql", "install", "--dsn", g.server.URL(g.name))
	check(t, g.job(lastRelease().binary(t), user).Run())
	check(t, g.job(testbin.Holdfast(t), user).Run())
}
