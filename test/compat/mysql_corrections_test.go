//go:build integration

package compat

import (
	"database/sql"
	"fmt"
	"os/exec"
	"path"
	"strings"
	"testing"

	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/mariatest"
	"holdfast/internal/testkit/testbin"
)

// The procedures that were corrected after release 0.12.0 have kept their revisions.
const correctedSQL = `SELECT COUNT(*) FROM information_schema.ROUTINES WHERE routine_schema = DATABASE() AND (
  routine_name = 'holdfast_arm' AND routine_definition LIKE '%LOCK IN SHARE MODE%'
  OR routine_name = 'holdfast_guard' AND routine_definition LIKE '%IF seen IS NULL%'
  OR routine_name = 'holdfast_outcome' AND routine_definition LIKE '%UNTIL expired IS NULL%')`

// An uncorrectedGate is a database with the gate and guards of releases 0.9.0 to 0.12.0.
type uncorrectedGate struct {
	server *mariatest.Server
	dsn    string
	root   *sql.DB
}

func newUncorrectedGate(t *testing.T, name string, s *mariatest.Server) uncorrectedGate {
	dsn := s.Database(t)
	mysqlClient(t, s, dsn, []byte(readFile(t, ".", lastFullRecord.path("guards-"+name+".sql"))), "mariadb")
	return uncorrectedGate{server: s, dsn: dsn, root: openDB(t, "mysql", dsn)}
}

// newOwner returns a user who has every right on the database, but cannot read root's procedures.
func (g uncorrectedGate) newOwner(t *testing.T) string {
	name := path.Base(g.dsn)
	must(g.root.Exec("CREATE USER " + name))(t)
	must(g.root.Exec(fmt.Sprintf("GRANT ALL ON %[1]s.* TO %[1]s", name)))(t)
	return name
}

// installCommand runs the operator's install. Its error has the command's standard error.
func (g uncorrectedGate) installCommand(t *testing.T, user string) error {
	dsn := strings.Replace(g.server.URL(path.Base(g.dsn)), "root", user, 1)
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), testbin.Holdfast(t), "gate", "sql", "install", "--dsn", dsn)
	cmd.Stderr = &stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%w: %s", err, &stderr)
	}
	return nil
}

func (g uncorrectedGate) countCorrected(t *testing.T) (corrected int) {
	check(t, g.root.QueryRow(correctedSQL).Scan(&corrected))
	return corrected
}

func (g uncorrectedGate) wantCorrected(t *testing.T) {
	if corrected := g.countCorrected(t); corrected != 3 {
		t.Errorf("%d procedures are corrected, want 3", corrected)
	}
	withoutWarnings := openDB(t, "mysql", g.dsn+"?max_error_count=0")
	for _, lock := range mysqlLocks {
		if _, err := withoutWarnings.Exec(guardedWrites[lock]); err == nil || !strings.Contains(err.Error(), "ZHF10") {
			t.Errorf("%s without a token: %v", guardedWrites[lock], err)
		}
		check(t, writeMySQL(t, withoutWarnings, lock, mark))
	}
}

func TestInstallCorrectsMySQLProcedures(t *testing.T) {
	for name, shared := range map[string]func(testing.TB) *mariatest.Server{"mysql": mariatest.SharedMySQL, "mariadb": mariatest.Shared} {
		t.Run(name+"/script", func(t *testing.T) {
			g := newUncorrectedGate(t, name, shared(t))
			mysqlClient(t, g.server, g.dsn, []byte(sqlgate.MySQLInstallSQL()), "mariadb")
			g.wantCorrected(t)
		})
		t.Run(name+"/definer", func(t *testing.T) {
			g := newUncorrectedGate(t, name, shared(t))
			check(t, g.installCommand(t, "root"))
			g.wantCorrected(t)
		})
		t.Run(name+"/owner", func(t *testing.T) {
			g := newUncorrectedGate(t, name, shared(t))
			owner := g.newOwner(t)
			if name == "mysql" { // It needs this right to replace root's procedures.
				if err := g.installCommand(t, owner); !strings.Contains(fmt.Sprint(err), "as an administrator") {
					t.Errorf("an install that may not correct the gate: %v", err)
				}
				must(g.root.Exec("GRANT SYSTEM_USER ON *.* TO " + owner))(t)
			}
			check(t, g.installCommand(t, owner))
			g.wantCorrected(t)
		})
		t.Run(name+"/application", func(t *testing.T) {
			g := newUncorrectedGate(t, name, shared(t))
			check(t, sqlgate.InstallMySQL(t.Context(), g.root))
			g.wantCorrected(t)
		})
		t.Run(name+"/last-release", func(t *testing.T) {
			g := newUncorrectedGate(t, name, shared(t))
			run(t, nil, lastRelease().binary(t), "gate", "sql", "install", "--dsn", g.server.URL(path.Base(g.dsn)))
			g.wantCorrected(t)
		})
	}
}

func TestInstallCorrectsMySQLOnlyWithTheRightToAlter(t *testing.T) {
	g := newUncorrectedGate(t, "mysql", mariatest.SharedMySQL(t))
	owner := g.newOwner(t)
	must(g.root.Exec(fmt.Sprintf("REVOKE ALTER ROUTINE ON %[1]s.* FROM %[1]s", owner)))(t)
	if err := g.installCommand(t, owner); !strings.Contains(fmt.Sprint(err), "ALTER ROUTINE") {
		t.Errorf("an install that may not correct the gate: %v", err)
	}
	if corrected := g.countCorrected(t); corrected != 0 {
		t.Errorf("a user who may alter no procedure has replaced %d", corrected)
	}
}
