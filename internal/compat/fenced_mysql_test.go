//go:build integration

package compat

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"testing"

	"holdfast/fence"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/mariatest"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testwait"
)

// The last release without a relay for MySQL installs the gate, and then takes over from a command
// whose statement is waiting. Its MySQL gate must end that, and its MariaDB gate must fail.
func TestReleasedSuccessorOfAMySQLCommand(t *testing.T) {
	current, released := testbin.Holdfast(t), withSchedules.binary(t)
	servers := startMembers(t, current, false).Endpoints()
	for name, shared := range map[string]func(testing.TB) *mariatest.Server{"mysql": mariatest.SharedMySQL, "mariadb": mariatest.Shared} {
		for _, state := range []string{"paused", "killed"} {
			t.Run(name+"-"+state, func(t *testing.T) {
				t.Parallel()
				server := shared(t)
				dsn := server.Database(t)
				db, url, lock := openDB(t, "mysql", dsn+"?multiStatements=true"), server.URL(path.Base(dsn)), t.Name()
				count := func(query string) (n int) {
					check(t, db.QueryRow(query).Scan(&n))
					return n
				}
				const waiting = `SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE db = DATABASE() AND info LIKE 'INSERT INTO written%'`
				must(db.Exec(`CREATE TABLE written (id int); CREATE TABLE brake (id int PRIMARY KEY); INSERT INTO brake VALUES (1)`))(t)
				run(t, nil, released, "gate", "sql", "install", "--dsn", url)
				brake := must(db.Begin())(t)
				must(brake.Exec(`UPDATE brake SET id = id`))(t)
				holder := &proc.Program{
					Args: []string{current, "run", lock, "--server", servers, "--ttl", "5m", "--fence", "MYSQL_HOST", "--", "sh", "-c",
						`echo "$HOLDFAST_TOKEN"; mariadb --no-defaults -uroot "$MYSQL_DATABASE" -e 'INSERT INTO written SELECT id FROM brake FOR UPDATE'`},
					Env: []string{"MYSQL_HOST=127.0.0.1", fmt.Sprint("MYSQL_TCP_PORT=", server.Port()), "MYSQL_USER=root", "MYSQL_DATABASE=" + path.Base(dsn)},
				}
				check(t, holder.Start())
				defer holder.Kill()
				token := must(fence.ParseToken(must(holder.AwaitOutput(regexp.MustCompile(`(?m)^\d+@\S+$`)))(t)))(t)
				token.Number++
				check(t, holder.Await("the statement", func() bool { return count(waiting) == 1 }))
				arm := func(kind string) error {
					return (&proc.Program{Args: []string{released, "gate", "arm", "--kind", kind, "--dsn", url, "--wait", "1s", "--token", token.String()}}).Run()
				}
				if state == "killed" {
					holder.Kill()
				} else if check(t, holder.Process().Pause(t.Context())); name == "mariadb" && arm("mariadb") == nil {
					t.Error("the MariaDB gate has passed the relay")
				}
				run(t, nil, released, "gate", "sql", "install", "--dsn", url)
				testwait.Until(t, "the released program's arming", func() bool { return arm("mysql") == nil })
				check(t, brake.Rollback())
				testwait.Until(t, "the end of the statement", func() bool { return count(waiting) == 0 })
				if count(`SELECT COUNT(*) FROM written`) > 0 {
					t.Error("the command wrote after the takeover")
				}
			})
		}
	}
}

// Released holders use the upgraded gate, and can still repair it after a fresh migration.
func TestReleasedCommandOnTheUpgradedMySQLGate(t *testing.T) {
	current, released := testbin.Holdfast(t), withEngineRuns.binary(t)
	servers := startMembers(t, current, false).Endpoints()
	for name, shared := range map[string]func(testing.TB) *mariatest.Server{"mysql": mariatest.SharedMySQL, "mariadb": mariatest.Shared} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := shared(t)
			dsn := server.Database(t)
			db, database := openDB(t, "mysql", dsn+"?multiStatements=true"), path.Base(dsn)
			must(db.Exec(fmt.Sprintf("CREATE TABLE written (id int); CREATE USER app%[1]s; GRANT SELECT, INSERT, UPDATE, DELETE, EXECUTE ON %[1]s.* TO app%[1]s", database)))(t)
			const write, install = "INSERT INTO written VALUES (1)", ""
			script := filepath.Join(t.TempDir(), "migration.sql")
			check(t, os.WriteFile(script, run(t, nil, released, "gate", "sql", "install", "--print", "--dsn", server.URL(database)), 0o600))
			for i, step := range []struct{ binary, user, statement, output string }{
				{released, "root", write, "installed"},
				{current, "app" + database, write, "its owner should run"},
				{current, "root", write, "its owner should run"},
				{current, "root", install, "is ready"},
				{released, "app" + database, write, "^$"},
				{released, "root", write, "^$"},
				{current, "app" + database, write, "^$"},
				{released, "root", "DROP TABLE holdfast_gate, holdfast_gate_mark, holdfast_gate_connection, holdfast_suspect", "installed"},
				{released, "root", write, "^$"},
				{current, "root", write, "its owner should run"},
				{current, "root", install, "is ready"},
				{current, "root", "source " + script, "installed it again"}, // the gate refused a migration with the release's script
				{current, "root", write, "^$"},
			} {
				job := &proc.Program{
					Args: []string{step.binary, "run", t.Name(), "--server", servers, "--ttl", "5m", "--fence", "MYSQL_HOST", "--",
						"mariadb", "--no-defaults", "-u", step.user, database, "-e", step.statement},
					Env: []string{"MYSQL_HOST=127.0.0.1", fmt.Sprint("MYSQL_TCP_PORT=", server.Port()), "MYSQL_USER=" + step.user, "MYSQL_DATABASE=" + database},
				}
				if step.statement == install {
					job.Args = []string{step.binary, "gate", "sql", "install", "--dsn", server.URL(database)}
				}
				check(t, job.Run())
				output := regexp.MustCompile(`.*performance_schema is off.*\n`).ReplaceAllString(job.Output(), "")
				if !regexp.MustCompile(step.output).MatchString(output) {
					t.Fatalf("step %d: want %q, got %q", i, step.output, output)
				}
			}
		})
	}
}
