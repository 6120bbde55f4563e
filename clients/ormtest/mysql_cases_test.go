//go:build integration && linux

package ormtest

// A mysqlCase is like a [testCase]. A block carries every lock that the runner holds.
// If it has a pause but no meanwhile, the gate must refuse it before the first step.
type mysqlCase struct {
	name      string
	databases []string // by default mysql and mariadb
	command   string
	steps     []step

	prepare, meanwhile, resumed, afterwards func(*mysqlTrial)

	want         outcome
	wantIfArming *outcome
}

// insert bypasses the ORM, which might itself refuse to continue after an error.
func insert(id string) step    { return statement("INSERT INTO plain VALUES ('" + id + "')") }
func batch(steps ...step) step { return step{Do: "batch", Steps: steps} }

func (o outcome) leaving(rows string) outcome {
	o.rows = rows
	return o
}

var (
	onlyMySQL = []string{mysql}
	truncate  = statement("TRUNCATE scratch")

	ended        = fails("transaction", "aborted", "usage")
	partial      = fails("stays", "usage") // a refusal would promise that nothing was written
	endedOrStale = fails("transaction|stale|newer", "aborted", "usage", "stale")
	// An ORM that has seen the failure may raise its own error at the next statement.
	endedInORM = fails("transaction|stale|newer|savepoint|deadlock", "aborted", "usage", "stale", "other")

	deadlockOnly     = inOrder((*mysqlTrial).deadlock, (*mysqlTrial).unlockRows)
	deadlockTakeover = inOrder((*mysqlTrial).deadlock, (*mysqlTrial).supersede, (*mysqlTrial).unlockRows)
)

var mysqlCases = []mysqlCase{
	{
		name: "current token", databases: []string{mysql, mariadb, withGuard, mysqlApart, mariadbApart},
		steps: []step{guarded("a"), plain("b")}, want: committed("a b"),
	},
	{
		name: "not armed", prepare: (*mysqlTrial).acquireOnly, steps: []step{plain("a")}, afterwards: (*mysqlTrial).wantAnnounced,
		want: fails("arm", "unarmed", "usage"), wantIfArming: &outcome{rows: "a"},
	},
	{name: "application error", steps: []step{plain("a"), fail}, want: fails("", "application")},
	{name: "failed statement", steps: []step{plain("a"), insertNull}, want: fails("null", "other")},
	{name: "caught duplicate key", steps: []step{plain("a"), try(insert("a")), plain("b")}, want: committed("a b")},
	{name: "batch", steps: []step{batch(insert("a"), insert("b"))}, want: committed("a b")},
	{
		name: "rolled-back savepoint", databases: []string{mariadb, withGuard},
		steps: []step{try(savepoint(guarded("a"), fail)), savepoint(guarded("b")), plain("c")}, want: committed("b c"),
	},
	{name: "two locks", prepare: (*mysqlTrial).holdBoth, steps: []step{plain("a")}, want: committed("a")},
	{
		name: "guard without a token", databases: []string{withGuard}, command: "unfenced",
		steps: []step{statement("INSERT INTO guarded VALUES ('a')")}, want: fails("ZHF10", "other", "malformed"),
	},

	// A successor arms the gate.
	{name: "stale arming", prepare: inOrder((*mysqlTrial).acquireOnly, (*mysqlTrial).supersede), command: "arm", want: stale},
	{name: "stopped before", prepare: inOrder((*mysqlTrial).acquireAndArm, (*mysqlTrial).supersede), steps: []step{pause}, want: stale},
	{name: "second lock stale before", prepare: inOrder((*mysqlTrial).holdBoth, (*mysqlTrial).supersedeSecond), steps: []step{pause}, want: stale},
	{
		name: "stopped inside", databases: []string{mysql, mariadb, mysqlApart, mariadbApart},
		steps: []step{plain("a"), plain("b"), pause, plain("c")}, meanwhile: (*mysqlTrial).replaceStoppedHolder, want: stale.leaving("a u v"),
	},
	{
		// InnoDB keeps a gap lock for an undone insert, so that goes to the other table.
		name: "stopped at the end, after a rolled-back savepoint", databases: onlyMySQL,
		steps:     []step{try(savepoint(guarded("c"), fail)), plain("a"), plain("b"), pause},
		meanwhile: (*mysqlTrial).replaceStoppedHolder, want: stale.leaving("a u v"),
	},
	{
		name: "stopped and revoked", databases: onlyMySQL,
		steps: []step{plain("a"), plain("b"), pause}, want: fails("", "stale", "lost").leaving("a"),
		meanwhile: func(t *mysqlTrial) {
			t.whileStopped(func() {
				t.revoke(t.lock)
				t.replaceHolder(t.newToken(t.lock))
			})
		},
	},
	{
		name: "second lock taken over", databases: onlyMySQL, prepare: (*mysqlTrial).holdBoth,
		steps: []step{plain("a"), pause}, meanwhile: (*mysqlTrial).supersedeSecond, want: stale,
	},
	{
		name:  "ended in a statement",
		steps: []step{plain("a"), pause, plain("b")}, meanwhile: (*mysqlTrial).lockRows,
		resumed: inOrder((*mysqlTrial).supersede, (*mysqlTrial).unlockRows), want: stale,
	},
	{
		name: "successor", databases: onlyMySQL, steps: []step{plain("a"), plain("b")}, want: committed("a b"),
		prepare: func(t *mysqlTrial) {
			t.writeFenced(t.newToken(t.lock))
			t.acquireAndArm()
		},
		afterwards: func(t *mysqlTrial) {
			if t.rival.Commit() == nil {
				t.Error("the predecessor committed")
			}
		},
	},
}

// In these cases the transaction ends early. That releases the gate's row lock, but
// the server still runs the block's later statements.
var endedTransactionCases = []mysqlCase{
	{
		name: "deadlock", steps: []step{plain("a"), pause, plain("b")},
		meanwhile: (*mysqlTrial).lockRows, resumed: deadlockOnly, want: fails("deadlock", "other", "aborted"),
	},
	{
		name: "caught deadlock", steps: []step{plain("a"), pause, try(insert("b")), plain("c")},
		meanwhile: (*mysqlTrial).lockRows, resumed: deadlockOnly, want: ended,
	},
	{
		name: "caught deadlock, then a takeover", steps: []step{plain("a"), pause, try(insert("b")), plain("c")},
		meanwhile: (*mysqlTrial).lockRows, resumed: deadlockTakeover, want: endedOrStale,
	},
	{
		name: "caught deadlock of the ORM", steps: []step{plain("a"), pause, try(plain("b")), try(plain("c"))},
		meanwhile: (*mysqlTrial).lockRows, resumed: deadlockTakeover, want: endedInORM,
	},
	{
		name: "deadlock in a batch", steps: []step{plain("a"), pause, batch(insert("b"), insert("c"))},
		meanwhile: (*mysqlTrial).lockRows, resumed: deadlockTakeover, want: fails("deadlock|stale|newer", "other", "aborted", "stale", "usage"),
	},
	{
		name: "caught deadlock in a batch", steps: []step{plain("a"), pause, try(batch(insert("b"), insert("c")))},
		meanwhile: (*mysqlTrial).lockRows, resumed: deadlockTakeover, want: endedOrStale,
	},
	{
		name: "caught deadlock in a savepoint", steps: []step{plain("a"), pause, try(savepoint(plain("b"))), plain("c")},
		meanwhile: (*mysqlTrial).lockRows, resumed: deadlockTakeover, want: endedInORM,
	},
	{
		name: "caught lock timeout", databases: []string{rollbackOnTimeout}, prepare: inOrder((*mysqlTrial).acquireAndArm, (*mysqlTrial).lockRows),
		steps:     []step{plain("a"), try(insert("b")), pause, plain("c")},
		meanwhile: inOrder((*mysqlTrial).unlockRows, (*mysqlTrial).supersede), want: endedOrStale,
	},

	// The row "a" commits while the token is current.
	{
		name:  "truncate, then a takeover",
		steps: []step{plain("a"), truncate, pause, plain("b")}, meanwhile: (*mysqlTrial).supersede, want: partial.leaving("a"),
	},
	{
		name: "nested transaction across a takeover", meanwhile: (*mysqlTrial).supersede, want: partial.leaving("a"),
		steps: []step{plain("a"), statement("BEGIN"), pause, insert("b"), statement("COMMIT")},
	},
	{name: "block commits", steps: []step{plain("a"), statement("COMMIT"), plain("b")}, want: ended.leaving("a")},
	{name: "block begins", steps: []step{plain("a"), statement("BEGIN"), plain("b")}, want: ended.leaving("a")},
	{name: "block rolls back", steps: []step{plain("a"), statement("ROLLBACK"), plain("b")}, want: ended},

	// A driver must not continue on another connection.
	{
		name:  "killed connection",
		steps: []step{plain("a"), pause, try(insert("b"))}, meanwhile: (*mysqlTrial).killConnection, want: fails("", "aborted"),
	},
	{
		name:      "reconnect after a takeover",
		steps:     []step{plain("a"), pause, try(insert("b")), try(insert("c")), try(plain("d")), try(plain("e"))},
		meanwhile: inOrder((*mysqlTrial).killConnection, (*mysqlTrial).supersede), want: stale,
	},

	// The client cannot tell these two apart, so it must not report the stale token.
	{
		name: "killed after the seal", databases: []string{proxied}, steps: []step{plain("a"), pause},
		meanwhile: (*mysqlTrial).holdCommit, resumed: (*mysqlTrial).killBeforeCommit, want: fails("", "unknown"),
	},
	{
		name: "lost reply to the commit", databases: []string{proxied}, steps: []step{plain("a"), pause},
		meanwhile: (*mysqlTrial).holdCommit, resumed: (*mysqlTrial).loseCommitReply, want: fails("", "unknown").leaving("a"),
	},
}

func refused(cause string) outcome { return fails(cause, "usage", "aborted", "other") }

var dropSeal = asAdmin("DROP PROCEDURE holdfast_seal")

// refusalCases have a server, an installation or a user that cannot fence, or only seems so.
var refusalCases = []mysqlCase{
	{name: "arming", databases: []string{notInstalled}, prepare: (*mysqlTrial).acquireOnly, command: "arm", want: refused("install")},
	{name: "block", databases: []string{notInstalled}, prepare: (*mysqlTrial).acquireOnly, steps: []step{pause}, want: refused("install")},
	{name: "arming", databases: []string{noExecute, noInsert}, prepare: (*mysqlTrial).acquireOnly, command: "arm", want: refused("denied")},
	{name: "block", databases: []string{noExecute, noInsert}, prepare: (*mysqlTrial).armWithoutRunner, steps: []step{pause}, want: refused("denied")},
	{name: "arming", databases: []string{statementLog}, prepare: (*mysqlTrial).acquireOnly, command: "arm", want: refused("binlog_format")},
	{name: "block", databases: []string{statementLog}, prepare: (*mysqlTrial).acquireOnly, steps: []step{pause}, want: refused("binlog_format")},
	{
		name: "arming without a procedure", prepare: inOrder((*mysqlTrial).acquireOnly, dropSeal),
		command: "arm", afterwards: (*mysqlTrial).reinstall, want: refused("install"),
	},
	{
		name: "procedure dropped after arming", prepare: inOrder((*mysqlTrial).acquireAndArm, dropSeal),
		steps: []step{plain("a")}, afterwards: (*mysqlTrial).reinstall, want: refused("install"),
	},
	{
		name: "table without transactions", prepare: inOrder(asAdmin("CREATE TABLE cache (id int) ENGINE=MEMORY"), (*mysqlTrial).acquireAndArm),
		steps: []step{plain("a")}, afterwards: asAdmin("DROP TABLE cache"), want: committed("a"),
	},
	{
		name: "gate that cannot be joined", prepare: inOrder((*mysqlTrial).acquireAndArm, asAdmin("DROP PROCEDURE holdfast_enter")),
		steps: []step{plain("a")}, afterwards: (*mysqlTrial).reinstall, want: refused("install"),
	},
}

var lockInsideCase = mysqlCase{
	name: "lock inside the transaction", command: "lock-inside", prepare: func(*mysqlTrial) {},
	steps: []step{plain("a")}, want: fails("transaction", "usage"),
}
