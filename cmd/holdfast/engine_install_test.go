//go:build integration

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testutil"
)

// A roleCluster has the roles of the engine's page. Only owner has any rights.
type roleCluster struct {
	*pgtest.Cluster
	t *testing.T
}

func startRoleCluster(t *testing.T) roleCluster {
	c := roleCluster{testutil.Must(pgtest.Start())(t), t}
	t.Cleanup(func() { noError(t, c.Stop()) })
	c.exec("postgres", `CREATE ROLE owner LOGIN; CREATE ROLE app LOGIN; CREATE ROLE monitor LOGIN; CREATE ROLE backup LOGIN;
ALTER ROLE monitor SET default_transaction_read_only = on`)
	return c
}

func (c roleCluster) exec(database, statements string) {
	c.t.Helper()
	testutil.Must(testutil.OpenDB(c.t, "pgx", c.DSN(database)).Exec(statements))(c.t)
}

// createDatabase makes one whose owner gives PUBLIC no rights on its functions.
func (c roleCluster) createDatabase(name string) {
	c.exec("postgres", "CREATE DATABASE "+name+" OWNER owner")
	c.exec(name, `ALTER DEFAULT PRIVILEGES FOR ROLE owner REVOKE EXECUTE ON ROUTINES FROM PUBLIC`)
}

// run runs holdfast as a role, with the same address for the engine and for --fence.
func (c roleCluster) run(code int, role, database, args string) *program {
	c.t.Helper()
	address := fmt.Sprintf("postgres://%s@127.0.0.1:%d/%s", role, c.Port(), database)
	return run(c.t, code, []string{"HOLDFAST_ENGINE=" + address, "DATABASE_URL=" + address}, strings.Fields(args)...)
}

// follow runs the command that a refusal names first.
func (c roleCluster) follow(refused *program, role, database string) {
	c.t.Helper()
	match := regexp.MustCompile(`run: holdfast ([^;(\n]*)`).FindStringSubmatch(refused.stderr.String())
	if match == nil {
		c.t.Fatalf("the refusal names no command: %s", refused.stderr)
	}
	c.run(0, role, database, match[1])
}

// useDatabase returns a program that connects to DATABASE_URL.
func useDatabase(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "job")
	noError(t, os.WriteFile(path, []byte("#!/bin/sh\npsql \"$DATABASE_URL\" -qc ''\n"), 0o755))
	return path
}

// runPage runs the blocks that contain a text, of the engine's page from its set-up on, and then of its backups.
func (c roleCluster) runPage(dir, containing string) (string, error) {
	_, setUp, _ := strings.Cut(readFile("../../docs/guides/engines/postgresql.md"), "\n## Set-up\n")
	_, backups, _ := strings.Cut(readFile("../../docs/operate/backup.md"), "\n## The PostgreSQL engine\n")
	if setUp == "" || backups == "" {
		c.t.Fatal("a page lacks its section")
	}
	script := ""
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(setUp+backups, -1) {
		if strings.Contains(block[1], containing) {
			script += block[1]
		}
	}
	return c.runScript(dir, script)
}

func (c roleCluster) runScript(dir, script string) (string, error) {
	bin := c.t.TempDir()
	noError(c.t, os.Symlink(testbin.Holdfast(c.t), filepath.Join(bin, "holdfast")))
	shell := exec.CommandContext(c.t.Context(), "sh", "-ec", strings.ReplaceAll(script, "@db/", fmt.Sprintf("@127.0.0.1:%d/", c.Port())))
	shell.Dir, shell.Env = dir, append(proc.Environ(), "PATH="+bin+":"+os.Getenv("PATH"))
	out, err := shell.CombinedOutput()
	return string(out), err
}

// The page's restore failed on a dump without the tables of jobs, and the page had no command for that.
func TestEnginePageRestoresAnOlderDump(t *testing.T) {
	t.Parallel()
	c, dir := startRoleCluster(t), t.TempDir()
	c.createDatabase("shop")
	c.exec("shop", `SET ROLE owner; CREATE SCHEMA sales; CREATE TABLE sales.invoice AS SELECT 1 AS id`)
	c.run(0, "owner", "shop", "run first -- true")
	testutil.Must(c.runScript(dir, "pg_dump -Fc -f shop.dump postgres://owner@db/shop"))(t)
	c.run(0, "owner", "shop", "engine install --job-role app")
	c.exec("shop", `DELETE FROM sales.invoice`)

	out, err := c.runScript(dir, "pg_restore --clean --if-exists --single-transaction -d postgres://owner@db/shop shop.dump")
	if err == nil || !regexp.MustCompile(`cannot drop .* because other objects depend on it`).MatchString(out) {
		t.Fatalf("the plain restore: %v: %s", err, out)
	}
	if out, err := c.runPage(dir, "DROP SCHEMA"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	noError(t, testutil.OpenDB(t, "pgx", c.DSN("shop")).QueryRow(`SELECT id FROM sales.invoice`).Scan(new(int)))
	c.run(0, "app", "shop", "run first --once-for k --max-hold 1h --fence DATABASE_URL -- "+useDatabase(t)).quiet()
}

func TestEnginePageIsTheWholeSetUp(t *testing.T) {
	t.Parallel()
	c, dir := startRoleCluster(t), t.TempDir()
	c.createDatabase("shop")
	noError(t, os.Symlink(useDatabase(t), filepath.Join(dir, "bill")))
	if out, err := c.runPage(dir, ""); err != nil || strings.Contains(strings.ToLower(out), "warning") {
		t.Fatalf("%v: %s", err, out)
	}

	// The commands end with a restore, which keeps the runs and the rights.
	c.run(0, "monitor", "shop", "job list --declared").prints("billing")
	c.run(0, "monitor", "shop", "lock get billing").prints("succeeded")
	c.run(0, "app", "shop", "run other --max-hold 1h --fence DATABASE_URL -- "+useDatabase(t)).quiet()
	c.run(0, "app", "shop", "job retire billing")
	c.run(exit.Failure, "backup", "shop", "job retire billing").says("engine install --job-role backup")
	c.run(exit.Failure, "backup", "shop", "run other -- true").says("engine install --job-role backup")
}

// With two roles, the advice of one refusal led to the next.
func TestOneCommandCuresARefusal(t *testing.T) {
	t.Parallel()
	job := "run job --schedule @yearly --max-hold 1h --no-wait --fence DATABASE_URL -- " + useDatabase(t)
	c := startRoleCluster(t)
	for database, prepare := range map[string]func(database string){
		"unused":     func(string) {},
		"only_locks": func(database string) { c.run(0, "owner", database, "run first -- true") },
		"no_gate":    func(database string) { c.run(0, "owner", database, "engine install") },
		"only_gate": func(database string) {
			c.run(0, "owner", database, fmt.Sprintf("gate sql install --dsn postgres://owner@127.0.0.1:%d/%s", c.Port(), database))
		},
		"granted_locks": func(database string) {
			c.run(0, "owner", database, "run first -- true")
			c.exec(database, `GRANT USAGE ON SCHEMA holdfast TO app; GRANT ALL ON ALL TABLES IN SCHEMA holdfast TO app; GRANT ALL ON ALL ROUTINES IN SCHEMA holdfast TO app`)
		},
	} {
		c.createDatabase(database)
		prepare(database)
		refused := c.run(exit.Failure, "app", database, job)
		for line := range strings.Lines(refused.stderr.String()) {
			if strings.Count(line, "run: holdfast") > 1 {
				t.Errorf("%s: want only one remedy in: %s", database, line)
			}
		}
		c.follow(refused, "owner", database)
		c.run(0, "app", database, job).quiet()
		c.follow(c.run(exit.Failure, "monitor", database, "job check"), "owner", database)
		c.run(0, "monitor", database, "job check").quiet()
	}

	c.createDatabase("reported")
	for _, step := range [][2]string{{"", "was installed"}, {"--job-role app", "was upgraded"}, {"", "already up to date"}} {
		c.run(0, "owner", "reported", "engine install "+step[0]).prints(step[1])
	}

	c.createDatabase("app_first")
	c.exec("postgres", `GRANT CREATE ON DATABASE app_first TO app`)
	c.run(0, "app", "app_first", "run first -- true")
	refused := c.run(exit.Failure, "owner", "app_first", "engine install --job-role owner").says("nothing was changed", "as app, run")
	c.follow(refused, "app", "app_first")
	c.run(0, "owner", "app_first", job).quiet()
}

func TestEngineInstallRefusesBadInput(t *testing.T) {
	t.Parallel()
	for want, args := range map[string][]string{
		"no database is named": nil,
		"only PostgreSQL":      {"--engine", "redis://127.0.0.1:1"},
		"--schema":             {"--print", "--schema", `a"b`},
		"1 to 63 bytes":        {"--print", "--job-role", strings.Repeat("r", 64)},
		"invalid role":         {"--print", "--read-role", ""},
	} {
		run(t, exit.Usage, nil, append([]string{"engine", "install"}, args...)...).says(want)
	}
}
