//go:build integration && linux

package ormtest

import (
	"context"
	"database/sql"

	"holdfast/fence"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// staleAndReplaced is the outcome of a block whose successor wrote the row "a".
var staleAndReplaced = outcome{kinds: stale.kinds, mentions: stale.mentions, rows: "a"}

// takeoverCases have a successor that ends its predecessor's transaction.
var takeoverCases = []testCase{
	{
		name: "ended while idle", databases: []string{direct, pooler, serializable, noGuard},
		steps: []step{guarded("a"), plain("b"), pause}, meanwhile: replaceStoppedHolder, want: staleAndReplaced,
	},
	{
		name:  "ended while idle, then caught writes",
		steps: []step{guarded("a"), pause, try(plain("b")), try(plain("c")), plain("d")}, meanwhile: replaceHolder, want: staleAndReplaced,
	},
	{
		name: "ended within a long idle limit", idle: testwait.Timeout,
		steps: []step{guarded("a"), pause, try(plain("b")), plain("c")}, meanwhile: replaceStoppedHolder, want: staleAndReplaced,
	},
	{
		name:      "ended in a statement",
		steps:     []step{guarded("a"), pause, statement("DO 'BEGIN PERFORM pg_sleep(600); END'"), plain("b")},
		meanwhile: func(*trial) {}, want: staleAndReplaced,
		resumed: func(t *trial) {
			t.db.awaitWait(t.T, "PgSleep")
			replaceHolder(t)
		},
	},
	{
		name:      "ended in a failed savepoint",
		steps:     []step{guarded("a"), try(savepoint(try(insertNull), pause, fail)), plain("b")},
		meanwhile: replaceStoppedHolder, want: staleAndReplaced,
	},
	{
		name: "successor", databases: []string{noGuard},
		prepare: func(t *trial) {
			t.beginPredecessor(testutil.OpenDB(t, "pgx", t.db.url))
			t.acquireAndArm()
		},
		steps: []step{guarded("a"), plain("b")}, want: committed("a b"),
		afterwards: func(t *trial) {
			if t.rival.Commit() == nil {
				t.Error("the predecessor committed")
			}
		},
	},
	{
		name: "successor without the right to terminate", databases: []string{noGuard},
		prepare: func(t *trial) {
			t.beginPredecessor(t.db.admin)
			t.acquire(t.lock)
		},
		command: "arm", want: fails(`(?s)session \d+.*pg_signal_backend`, "undrained"),
		afterwards: func(t *trial) {
			check(t, t.rival.Rollback())
			t.arm(t.lock)
		},
	},
}

// replaceHolder arms a newer token with a short grace period, and writes the holder's row "a".
func replaceHolder(t *trial) {
	token := t.successorToken(t.lock)
	must(t.db.admin.Exec(`CALL holdfast.holdfast_arm($1, '10 ms')`, token.String()))(t)
	t.writeFenced(t.db.admin, token)
	check(t, t.rival.Commit())
}

func replaceStoppedHolder(t *trial) { t.whileStopped(func() { replaceHolder(t) }) }

// beginPredecessor leaves a transaction of the lock's previous holder open.
func (t *trial) beginPredecessor(db *sql.DB) {
	token := t.newToken(t.lock)
	t.armDirectly(token)
	t.writeFenced(db, token)
}

// writeFenced begins the rival transaction, and writes the row "a" in it.
func (t *trial) writeFenced(db *sql.DB, token fence.Token) {
	ctx, cancel := context.WithTimeout(t.Context(), testwait.Timeout)
	defer cancel()
	t.rival = must(db.Begin())(t)
	must(t.rival.ExecContext(ctx, `SELECT holdfast.holdfast_fence(ARRAY[$1])`, token.String()))(t)
	must(t.rival.ExecContext(ctx, `INSERT INTO guarded VALUES ('a')`))(t)
}
