//go:build integration

package pglock_test

import (
	"database/sql"
	"regexp"
	"slices"
	"strings"
	"testing"

	"holdfast/engine/pglock"
	"holdfast/internal/base/pgsetup"
	"holdfast/internal/testkit/testutil"
)

// The model test makes one call at a time and never crashes, so it cannot see these two rules.

const lockNotAvailable = "55P03"

// newBusyJob returns a database in which session a runs a key of the lock "job", and
// session b holds nothing.
func newBusyJob(t *testing.T) *sql.DB {
	w := direct(t)
	testutil.Check(t, newJobLocker(t, w.clients, "host").Run(t.Context(), "job", succeed, pglock.OnceFor("earlier", nil)))
	statements(t, w.db, "holdfast")(
		`SELECT @.holdfast_open(7, id, 3600000, 'channel', '', '') FROM unnest(ARRAY['a', 'b']) AS id`,
		`SELECT @.holdfast_acquire('a', 0, 1, 'job', false, of_key => 'key')`)
	return w.db
}

const heldNumber = `(SELECT number FROM holdfast.holdfast_holders)`

// decisions change who holds the lock or its key.
var decisions = []string{
	`holdfast_acquire('b', 0, 1, 'job', false)`,
	`holdfast_release('a', 0, 1, NULL)`,
	`holdfast_end('a')`,
	`holdfast_acquire('b', 0, 1, 'job', false, of_key => 'other')`,
	`holdfast_confirm('job', ` + heldNumber + `, true)`,
	`holdfast_clear('job', 'earlier')`,
	`holdfast_release('a', 0, 1, 'job', ` + heldNumber + `, 'succeeded')`,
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

// reads matches the functions for clients that write nothing.
var reads = regexp.MustCompile(`^holdfast_(read_|list_|find_recurring|look|granted|runs_elsewhere|history_begins)`)

// A crash undid an acknowledged holdfast_clear.
func TestEveryChangeCommitsDurably(t *testing.T) {
	t.Parallel()
	db := newBusyJob(t)
	// A poll may record a lost run, and the calls that share its transaction rely on that commit.
	const poll = `holdfast_acquire('b', 1, 1, 'job', false, of_key => 'next')`
	testutil.Must(db.Exec(`SELECT holdfast.` + poll))(t)
	calls := append([]string{
		poll,
		`holdfast_open(7, 'c', 1000, '', '', '')`,
		`holdfast_keepalive('a')`,
		`holdfast_acquire('b', 0, 1, 'free', false)`,
		`holdfast_serve_usual('[{"action": "acquire", "session": "b", "lane": 0, "n": 1, "lock": "free"}]')`,
		`holdfast_declare('job', '', '', 1000, 0, '', false, false)`,
		`holdfast_start_failed('job', 'other', '', '', '', 1000)`,
		`holdfast_dismiss('job', '')`,
		`holdfast_mark_overdue('job', ` + heldNumber + `)`,
		`holdfast_retire('job')`,
		`holdfast_revoke('job', ` + heldNumber + `, 'ann', false)`,
	}, decisions...)
	// The functions for clients are those with the planner's settings.
	const query = `SELECT string_agg(proname, ' ') FROM pg_proc WHERE 'jit=off' = ANY (proconfig)`
	var functions string
	testutil.Check(t, db.QueryRow(query).Scan(&functions))
	for function := range strings.FieldsSeq(functions) {
		isCalled := slices.ContainsFunc(calls, func(call string) bool { return strings.HasPrefix(call, function+"(") })
		if !isCalled && !reads.MatchString(function) {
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

func TestDecisionsWaitForTheMutex(t *testing.T) {
	t.Parallel()
	db := newBusyJob(t)
	other := testutil.Must(db.Begin())(t)
	defer other.Rollback()
	testutil.Must(other.Exec(`SELECT pg_advisory_xact_lock(holdfast.holdfast_mutex('job'))`))(t)
	for _, call := range decisions {
		if _, err := callAndRollBack(t, db, `lock_timeout = '10ms'`, call); pgsetup.SQLState(err) != lockNotAvailable {
			t.Errorf("%s did not wait for the mutex: %v", call, err)
		}
	}
}
