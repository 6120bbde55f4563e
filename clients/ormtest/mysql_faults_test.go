//go:build integration && linux

package ormtest

import (
	"database/sql"
	"fmt"
	"strings"
	"time"

	"holdfast/fence"
	"holdfast/internal/testkit/testwait"
)

// armDirectly arms the gate as another process of the application would.
func (t *mysqlTrial) armDirectly(token fence.Token) {
	testwait.Until(t.T, "the gate to be armed", func() bool {
		_, err := t.db.app.Exec("CALL "+t.db.gatePrefix+"holdfast_arm(?, ?)", token.Lock, token.String())
		if err != nil && !strings.Contains(err.Error(), "55P03") {
			t.Fatal(err)
		}
		return err == nil
	})
}

func (t *mysqlTrial) acquireOnly() { t.acquire(t.lock) }
func (t *mysqlTrial) supersede()   { t.armDirectly(t.successorToken(t.lock)) }

// wantAnnounced checks that a refused token has made the lower ones stale. Spring begins the transaction itself.
func (t *mysqlTrial) wantAnnounced() {
	if t.row.runsRefusedBlock {
		return
	}
	var announced int
	query := "SELECT COUNT(*) FROM " + t.db.gatePrefix + "holdfast_gate_intent WHERE token = ?"
	if err := t.db.admin.QueryRow(query, t.tokens[t.lock].String()).Scan(&announced); err != nil || announced != 1 {
		t.Errorf("the unarmed token has %d intents: %v", announced, err)
	}
}

func (t *mysqlTrial) supersedeSecond() { t.armDirectly(t.successorToken(t.row.secondLock)) }

func (t *mysqlTrial) armWithoutRunner() {
	t.acquire(t.lock)
	t.armDirectly(t.tokens[t.lock])
}

func (t *mysqlTrial) holdBoth() {
	t.acquireAndArm()
	t.acquire(t.row.secondLock)
	t.arm(t.row.secondLock)
}

// writeFenced arms the token, begins the rival transaction, and writes the row "a" in it.
func (t *mysqlTrial) writeFenced(token fence.Token) {
	t.armDirectly(token)
	t.rival = must(t.db.app.Begin())(t)
	must(t.rival.Exec("CALL "+t.db.gatePrefix+"holdfast_carry(?, ?)", token.Lock, token.String()))(t)
	must(t.rival.Exec("INSERT INTO plain VALUES ('a')"))(t)
}

// replaceHolder commits the holder's row "a" under a newer token. It logs the time that
// this took, which a busy machine could push past any limit.
func (t *mysqlTrial) replaceHolder(token fence.Token) {
	granted := time.Now()
	t.writeFenced(token)
	must(t.rival.Exec("CALL " + t.db.gatePrefix + "holdfast_seal()"))(t)
	check(t, t.rival.Commit())
	t.Logf("the successor committed %v after its grant", time.Since(granted).Round(time.Millisecond))
}

// replaceStoppedHolder also has unfenced writers: "u" commits before the takeover, and
// the transaction of "v" stays open across it.
func (t *mysqlTrial) replaceStoppedHolder() {
	t.whileStopped(func() {
		must(t.db.app.Exec("INSERT INTO plain VALUES ('u')"))(t)
		unfenced := must(t.db.app.Begin())(t)
		defer func() { _ = unfenced.Rollback() }()
		must(unfenced.Exec("INSERT INTO plain VALUES ('v')"))(t)
		t.replaceHolder(t.successorToken(t.lock))
		check(t, unfenced.Commit())
	})
}

// killConnection ends the connection of the runner's block.
func (t *mysqlTrial) killConnection() {
	tx := must(t.db.admin.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelReadUncommitted}))(t)
	var id int64
	check(t, tx.QueryRow("SELECT conn FROM holdfast_gate_writer WHERE lock_name = ?", t.lock).Scan(&id))
	check(t, tx.Rollback())
	t.db.exec(t.T, fmt.Sprint("KILL CONNECTION ", id))
	t.db.awaitNoTransaction(t.T)
}

// lockRows has the rival lock the rows "b" and "c". InnoDB ends a deadlock by rolling back
// the smaller transaction, so the rival writes many other rows too.
func (t *mysqlTrial) lockRows() {
	t.rival = must(t.db.admin.Begin())(t)
	must(t.rival.Exec("INSERT INTO plain VALUES ('b'), ('c')" + strings.Repeat(", (CONCAT('z', UUID()))", 100)))(t)
}

// deadlock returns once the server has rolled back a block that wrote "a" and wants "b".
// If the block goes on to write "c", it waits until unlockRows.
func (t *mysqlTrial) deadlock() { must(t.rival.Exec("INSERT INTO plain VALUES ('a')"))(t) }

func (t *mysqlTrial) unlockRows() { check(t, t.rival.Rollback()) }

func (t *mysqlTrial) holdCommit() { t.row.proxy.holdNext.Store(true) }

// killBeforeCommit lets the COMMIT arrive after a successor has armed the gate.
func (t *mysqlTrial) killBeforeCommit() {
	commit := t.row.proxy.awaitCommit(t.T)
	defer commit.disconnect()
	t.supersede()
	_, _ = commit.server.Write(commit.packet) // the server has closed the connection
	t.db.awaitNoTransaction(t.T)
}

// loseCommitReply lets the COMMIT succeed, and makes the token stale before the client
// notices the lost connection.
func (t *mysqlTrial) loseCommitReply() {
	commit := t.row.proxy.awaitCommit(t.T)
	defer commit.disconnect()
	must(commit.server.Write(commit.packet))(t)
	t.db.awaitNoTransaction(t.T)
	t.supersede()
}

// inOrder combines actions.
func inOrder(actions ...func(*mysqlTrial)) func(*mysqlTrial) {
	return func(t *mysqlTrial) {
		for _, action := range actions {
			action(t)
		}
	}
}

func asAdmin(text string) func(*mysqlTrial) {
	return func(t *mysqlTrial) { t.db.exec(t.T, text) }
}

func (t *mysqlTrial) reinstall() { t.db.install(t.T) }
