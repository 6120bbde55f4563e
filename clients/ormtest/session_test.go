//go:build integration && linux

package ormtest

import (
	"testing"
	"time"

	"holdfast/internal/testkit/testwait"
)

// These waits exceed the limits of holdfast_carry.
const (
	longIdle    = 1600 * time.Millisecond
	longRowWait = 3100 * time.Millisecond
)

var (
	// These two steps insert the names of the settings that have been changed.
	listLimits = statement(`INSERT INTO plain SELECT name FROM pg_settings WHERE setting <> reset_val
AND name IN ('idle_in_transaction_session_timeout', 'lock_timeout', 'statement_timeout', 'tcp_user_timeout', 'synchronous_commit')`)
	listTokens = statement(`INSERT INTO plain SELECT name
FROM unnest(ARRAY['holdfast.token', 'holdfast.admitted', 'holdfast.deferred', 'holdfast.fenced']) AS name WHERE current_setting(name, true) <> ''`)

	// The role has no right to the gate's schema.
	becomeTenant = statement("SET LOCAL ROLE tenant")
)

// sessionCases check the limits, role and settings of a block's session.
var sessionCases = []testCase{
	{name: "no limit is set", steps: []step{guarded("a"), listLimits}, want: committed("a")},
	{
		name: "healthy holder idles and waits for a row", databases: []string{noGuard},
		steps: []step{guarded("a"), pause, plain("b")}, want: committed("a b"),
		meanwhile: func(t *trial) {
			t.rival = must(t.db.admin.Begin())(t)
			must(t.rival.Exec(`INSERT INTO plain VALUES ('b')`))(t)
			testwait.Until(t.T, "the old limit to pass", t.db.unchangedFor(t.T, longIdle))
		},
		resumed: func(t *trial) {
			t.db.awaitWait(t.T, "transactionid")
			testwait.Until(t.T, "the old limit to pass", t.db.unchangedFor(t.T, longRowWait))
			check(t, t.rival.Rollback())
		},
	},
	{
		name: "unfenced writer", databases: []string{noGuard},
		steps: []step{guarded("a"), pause}, want: committed("a b"),
		meanwhile: func(t *trial) { must(t.db.admin.Exec(`INSERT INTO guarded VALUES ('b')`))(t) },
	},
	{
		name: "table lock after another's write", databases: []string{serializable, replicatedSerial},
		steps:     []step{guarded("a"), pause, statement("LOCK TABLE plain")},
		meanwhile: func(t *trial) { must(t.db.admin.Exec(`INSERT INTO plain VALUES ('b')`))(t) },
		want:      outcome{kinds: []string{"other"}, mentions: "LOCK TABLE", rows: "b"},
	},
	{name: "local role", steps: []step{guarded("a"), becomeTenant, plain("b")}, want: committed("a b")},
	{
		name:  "local role, then stopped",
		steps: []step{becomeTenant, plain("a"), pause}, meanwhile: takeOver, want: stale,
	},
	{
		// The block leaves its transaction, in order to see what the session's next user would.
		name: "nothing stays in the session", databases: []string{direct}, prepare: useEachConnection,
		steps: []step{guarded("a"), statement("COMMIT AND CHAIN"), listLimits, listTokens, statement("COMMIT AND CHAIN")},
		want:  outcome{kinds: misuse.kinds, mentions: misuse.mentions, rows: "a"},
	},
}

// useEachConnection arms the gate, and commits as many blocks as the pool has connections.
func useEachConnection(t *trial) {
	t.acquireAndArm()
	for range 2 {
		t.runner.require(t.T, command{
			Do: "block", Database: t.databaseName, Lock: t.lock, IdleMs: testwait.Timeout.Milliseconds(),
			Steps: []step{statement("DELETE FROM guarded")},
		})
	}
	if count := t.db.advisoryLocks(t.T); count > 0 {
		t.Errorf("%d advisory locks stay after the blocks", count)
	}
}

// unchangedFor reports whether the runner's transaction has been in its state for age, or has ended.
func (d database) unchangedFor(t *testing.T, age time.Duration) func() bool {
	return func() bool {
		younger := `SELECT pg_sleep(0.1)` + runnerTransactions + ` AND clock_timestamp() - state_change < make_interval(secs => $1)`
		return must(must(d.admin.Exec(younger, age.Seconds()))(t).RowsAffected())(t) == 0
	}
}
