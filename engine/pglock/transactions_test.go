//go:build integration

package pglock_test

import (
	"database/sql"
	"slices"
	"strings"
	"testing"

	"holdfast/engine/pglock"
	"holdfast/internal/base/pgsetup"
	"holdfast/internal/testkit/testutil"
)

// The model test makes one call at a time and never crashes, so it cannot see these two rules.

const lockNotAvailable = "55P03"

// newBusyJob returns a database in which session a runs a key of the lock "job" with grant 2, and
// session b holds nothing.
func newBusyJob(t *testing.T) *sql.DB {
	w := direct(t)
	testutil.Check(t, newJobLocker(t, w.clients, "host").Run(t.Context(), "job", succeed, pglock.OnceFor("earlier", nil)))
	statements(t, w.db, "holdfast")(
		`SELECT @.holdfast_lock_open(id, 3600000, 'channel', '', '') FROM unnest(ARRAY['a', 'b']) AS id`,
		`SELECT @.holdfast_run_acquire('a', 0, 1, 'job', false, 'key', false, false, true, 3600000, '')`)
	return w.db
}

// decisions change who holds the lock or its key.
var decisions = []string{
	`holdfast_lock_acquire('b', 0, 1, 'job', false)`,
	`holdfast_lock_drop('a', 0, 1)`,
	`holdfast_lock_end('a')`,
	`holdfast_run_acquire('b', 0, 1, 'job', false, 'other', false, false, true, 3600000, '')`,
	`holdfast_run_confirm('job', 2, true)`,
	`holdfast_run_clear('job', 'earlier')`,
	`holdfast_run_release('a', 0, 1, 'job', 2, false, '', '')`,
}

// callAndRollBack calls a function after a setting, and returns the transaction's synchronous_commit.
func callAndRollBack(t *testing.T, db *sql.DB, setting, call string) (synchronousCommit string, err error) {
	tx := testutil.Must(db.Begin())(t)
	defer tx.Rollback()
	testutil.Must(tx.Exec(`SET LOCAL ` + setting))(t)
	if _, err := tx.Exec(`SELECT holdfast.` + call); err != nil {
		return "", err
	}
	err = tx.QueryRow(`SHOW synchronous_commit`).Scan(&synchronousCommit)
	return synchronousCommit, err
}

// innerFunctions write nothing, or run only in the transaction of another function.
var innerFunctions = []string{
	"lock_home", "lock_durably", "lock_answer", "lock_advance", "lock_reap", "run_end",
	"job_mark", "job_revoked", "job_observe", "job_follow", "job_declare", "job_start_failed",
}

// A crash undid an acknowledged holdfast_run_clear.
func TestEveryChangeCommitsDurably(t *testing.T) {
	t.Parallel()
	db := newBusyJob(t)
	// A poll may record a lost run, and the calls that share its transaction rely on that commit.
	const poll = `holdfast_run_acquire('b', 1, 1, 'job', false, 'next', false, false, true, 3600000, '')`
	testutil.Must(db.Exec(`SELECT holdfast.` + poll))(t)
	calls := append([]string{
		poll,
		`holdfast_lock_open('c', 1000, '', '', '')`,
		`holdfast_lock_keepalive('a')`,
		`holdfast_lock_acquire('b', 0, 1, 'free', false)`, // the grant of a free lock returns early
		`holdfast_job_enter('job')`,
		`holdfast_job_dismiss('job', '')`,
		`holdfast_job_retire('job')`,
		`holdfast_job_limit_hold('job', 2, 1000)`,
		`holdfast_job_revoke('job', 2, 'ann', false)`,
	}, decisions...)
	var volatile string
	testutil.Check(t, db.QueryRow(`SELECT string_agg(proname, ' ') FROM pg_proc WHERE starts_with(proname, 'holdfast_') AND provolatile = 'v'`).Scan(&volatile))
	for function := range strings.FieldsSeq(volatile) {
		isCalled := slices.ContainsFunc(calls, func(call string) bool { return strings.HasPrefix(call, function+"(") })
		if !isCalled && !slices.Contains(innerFunctions, strings.TrimPrefix(function, "holdfast_")) {
			t.Errorf("%s may write: add a call of it", function)
		}
	}
	for _, call := range calls {
		for setting, want := range map[string]string{"off": "on", "local": "on", "remote_apply": "remote_apply"} {
			if got, err := callAndRollBack(t, db, `synchronous_commit = `+setting, call); err != nil || got != want {
				t.Errorf("%s under %s commits with %q (%v), want %s", call, setting, got, err, want)
			}
		}
	}
}

func TestDecisionsWaitForTheLocksRow(t *testing.T) {
	t.Parallel()
	db := newBusyJob(t)
	other := testutil.Must(db.Begin())(t)
	defer other.Rollback()
	testutil.Must(other.Exec(`SELECT FROM holdfast.holdfast_lock WHERE name = 'job' FOR UPDATE`))(t)
	for _, call := range decisions {
		if _, err := callAndRollBack(t, db, `lock_timeout = '10ms'`, call); pgsetup.SQLState(err) != lockNotAvailable {
			t.Errorf("%s did not wait for the row: %v", call, err)
		}
	}
}
