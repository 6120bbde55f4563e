//go:build integration && linux

package ormtest

import (
	"cmp"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"testing"

	"holdfast/engine/cluster"
	"holdfast/fence"
)

var mysqlLanguages = []language{
	{rows: []string{"mysql-go"}, prepare: prepareGo},
	{rows: []string{"mysql-django", "mysql-sqlalchemy"}, prepare: preparePython, seesOuterTransaction: true, usesOwnConnection: true},
	{rows: []string{"mysql2"}, prepare: prepareNode},
	{rows: []string{"mysql-jdbc"}, prepare: prepareJava, seesOuterTransaction: true},
	{rows: []string{"mysql-spring"}, prepare: prepareJava, seesOuterTransaction: true, armsItself: true, runsRefusedBlock: true, usesOwnConnection: true, commitsLikeDriver: true, adaptMySQL: starterMySQLCases},
}

func TestMySQL(t *testing.T) {
	servers := startMySQLServers(t)
	endpoints, locks := startLockService(t)
	for _, l := range mysqlLanguages {
		for _, name := range l.rows {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				newMySQLRow(t, servers, endpoints, locks, l, name).runAll(t)
			})
		}
	}
}

// A mysqlRow runs the MySQL cases, one after the other, through one driver or ORM.
type mysqlRow struct {
	language
	args             []string
	endpoints        string
	locks            *cluster.Client
	lock, secondLock string
	databases        map[string]mysqlDatabase
	proxy            *commitProxy

	current  *runner           // nil before the first case and after a failed one
	settings map[string]string // of each pool, before the gate used it
}

func newMySQLRow(t *testing.T, servers *mysqlServers, endpoints string, locks *cluster.Client, l language, name string) *mysqlRow {
	r := &mysqlRow{language: l, endpoints: endpoints, locks: locks, lock: name, secondLock: name + "-second"}
	r.args = slices.Concat(must(l.prepare())(t), []string{name})
	r.databases, r.proxy = servers.createDatabases(t, name)
	return r
}

func (r *mysqlRow) runAll(t *testing.T) {
	all := slices.Concat(mysqlCases, endedTransactionCases, refusalCases)
	if r.seesOuterTransaction {
		all = append(all, lockInsideCase)
	}
	if r.adaptMySQL != nil {
		all = r.adaptMySQL(all)
	}
	r.runCases(t, all)
}

func (r *mysqlRow) runCases(t *testing.T, all []mysqlCase) {
	defer func() {
		if r.current != nil {
			r.current.stop()
		}
	}()
	failures := 0
	for _, c := range all {
		if c.databases == nil {
			c.databases = []string{mysql, mariadb}
		}
		for _, database := range c.databases {
			if !t.Run(database+"/"+c.name, func(t *testing.T) { r.run(t, c, database) }) {
				failures++
			}
			if failures == maxFailures {
				t.Fatalf("%d cases failed, so the rest were not run", failures)
			}
		}
	}
}

// A mysqlTrial is one case on one database.
type mysqlTrial struct {
	holder
	row   *mysqlRow
	db    mysqlDatabase
	rival *sql.Tx // an open transaction of the test
}

func (r *mysqlRow) run(t *testing.T, c mysqlCase, database string) {
	if r.current == nil {
		urls := map[string]string{}
		for name, d := range r.databases {
			urls[name] = d.url()
		}
		r.current, r.settings = startRunner(t, r.args, r.endpoints, urls), map[string]string{}
	}
	tr := &mysqlTrial{row: r, db: r.databases[database], holder: holder{
		T: t, runner: r.current, locks: r.locks, lock: r.lock, databaseName: database, tokens: map[string]fence.Token{},
	}}
	defer tr.resetAfterFailure(tr.runner.stderr.String())
	usable := !slices.Contains([]string{noExecute, noInsert, notInstalled, statementLog}, database)
	if usable && r.settings[database] == "" {
		r.settings[database] = tr.poolSettings()
	}
	if c.prepare == nil {
		c.prepare = (*mysqlTrial).acquireAndArm
	}
	c.prepare(tr)
	got := tr.execute(c)
	if c.afterwards != nil {
		c.afterwards(tr)
	}
	if r.armsItself && c.wantIfArming != nil {
		c.want = *c.wantIfArming
	}
	tr.expect(got, c.want)
	tr.releaseAll()
	if usable && !t.Failed() {
		tr.checkUsable()
	}
}

// execute sends the case's command, and returns the final answer.
func (t *mysqlTrial) execute(c mysqlCase) answer {
	block := command{Do: cmp.Or(c.command, "block"), Database: t.databaseName, Lock: t.lock, Steps: c.steps}
	if _, held := t.tokens[t.row.secondLock]; held {
		block.Also = []string{t.row.secondLock}
	}
	if t.row.runsRefusedBlock && c.meanwhile == nil && len(c.steps) == 1 && c.steps[0].Do == pause.Do {
		return t.attemptWrites(block)
	}
	got := t.runner.ask(t.T, block)
	switch {
	case got.Paused && c.meanwhile == nil:
		t.Fatal("the block ran, but it should have been refused first")
	case c.meanwhile == nil:
		return got
	case !got.Paused:
		t.Fatalf("the block ended before its pause: %+v", got.Error)
	}
	c.meanwhile(t)
	return t.runner.resumeWhile(t.T, func() {
		if c.resumed != nil {
			c.resumed(t)
		}
	})
}

// attemptWrites has a refused block try to write, also with a statement that commits by itself.
func (t *mysqlTrial) attemptWrites(block command) answer {
	t.db.exec(t.T, "REPLACE INTO scratch VALUES ('kept')")
	block.Steps = []step{try(insert("a")), try(truncate), plain("b")}
	got := t.runner.ask(t.T, block)
	if err := t.db.admin.QueryRow("SELECT id FROM scratch").Scan(new(string)); err != nil {
		t.Errorf("the refused block truncated a table: %v", err)
	}
	return got
}

func (t *mysqlTrial) expect(got answer, want outcome) {
	t.Helper()
	t.expectOutcome(got, t.db.takeRows(t.T), want)
}

// poolSettings has the runner commit its session's settings without the gate. It does
// so for each connection of the pool, since a pool may hand them out in turn.
func (t *mysqlTrial) poolSettings() string {
	const insert = "INSERT INTO plain VALUES (CONCAT_WS(',', %d, @@autocommit, @@innodb_lock_wait_timeout, @@wait_timeout, CRC32(@@sql_mode), " +
		"@@lock_wait_timeout, IS_FREE_LOCK(CONCAT('holdfast block ', CONNECTION_ID()))))"
	for i := range 2 {
		t.runner.require(t.T, command{Do: "unfenced", Database: t.databaseName, Steps: []step{statement(fmt.Sprintf(insert, i))}})
	}
	settings := t.db.takeRows(t.T)
	if len(strings.Fields(settings)) != 2 {
		t.Fatalf("two unfenced writes committed the rows %q", settings)
	}
	return settings
}

// checkUsable has the same process commit without the gate, and then under a new grant.
func (t *mysqlTrial) checkUsable() {
	if got, want := t.poolSettings(), t.row.settings[t.databaseName]; got != want {
		t.Errorf("the pool's settings changed from %q to %q", want, got)
	}
	t.acquireAndArm()
	t.expect(t.execute(mysqlCase{steps: []step{plain("next")}}), committed("next"))
	t.releaseAll()
}

// resetAfterFailure keeps a failed case from failing the next ones.
func (t *mysqlTrial) resetAfterFailure(earlier string) {
	if !t.Failed() {
		return
	}
	t.runner.stop()
	t.Logf("the runner's standard error:\n%s", strings.TrimPrefix(t.runner.stderr.String(), earlier))
	t.row.current = nil
	t.row.proxy.holdNext.Store(false)
	if t.rival != nil {
		_ = t.rival.Rollback()
	}
	t.revoke(t.lock)
	t.revoke(t.row.secondLock)
	t.db.takeRows(t.T)
}
