//go:build integration

package pgruns_test

import (
	"database/sql"
	"fmt"
	"strings"
	"testing"

	"holdfast/internal/base/pgsetup"
	"holdfast/internal/engine/pgruns"
	"holdfast/internal/testkit/testutil"
)

// beside begins a transaction on another connection.
func (c *caller) beside(statements string) *sql.Tx {
	tx := testutil.Must(testutil.OpenDB(c.t, "pgx", c.dsn).Begin())(c.t)
	c.t.Cleanup(func() { _ = tx.Rollback() })
	testutil.Must(tx.Exec(statements))(c.t)
	return tx
}

// Until a late renewal commits, other calls see an expired session that they cannot end.
func TestLateRenewalKeepsItsLockWhileItCommits(t *testing.T) {
	c := newCaller(t)
	c.call("held", "acquire('own', 0, 1, 'billing', false)")
	c.expire("own")
	renewal := c.beside(`SELECT holdfast.holdfast_keepalive('own')`)
	c.call("refused", "acquire('rival', 0, 1, 'billing', true)")
	c.open("third")
	testutil.Check(t, renewal.Commit())
	c.call("held", "acquire('own', 0, 1, 'billing', false)")
}

// Beside the end of its holder's expired session, the key was reported as cleared, and then recorded as lost.
func TestAKeyIsNotClearedBeforeItsLossIsRecorded(t *testing.T) {
	c := newCaller(t)
	c.call("held", "acquire('own', 0, 1, 'billing', false, of_key => 'monday', will_confirm => false)")
	c.expire("own")
	const clearKey = `SELECT holdfast.holdfast_clear('billing', 'monday')->>'Outcome'`
	ending := c.beside(`SELECT FROM holdfast.holdfast_session WHERE id = 'own' FOR UPDATE`)
	c.want("running", clearKey)
	testutil.Check(t, ending.Rollback())
	c.want("lost", clearKey)
	c.call("held", "acquire('rival', 0, 1, 'billing', true, of_key => 'monday')")
}

// A call for another lock has ended the session, so the next holder of this one may have begun at any time.
func TestAnOutcomeAfterTheSessionsEndIsALoss(t *testing.T) {
	c := newCaller(t)
	number := c.number("acquire('own', 0, 1, 'billing', false, of_key => 'monday', will_confirm => false)")
	c.expire("own")
	c.call("lost", "acquire('own', 1, 1, 'report', false)")
	c.call("lost", "keepalive('own')")
	c.call("over", "confirm('billing', %d, true)", number)
	c.call("over", "release('own', 0, 1, 'billing', %d, 'succeeded')", number)
	c.want("lost expired", `SELECT outcome || ' ' || cause FROM holdfast.holdfast_runs`)
}

// With one snapshot, a call would not see the grant that was made while it waited for the mutex.
func TestCallsRefuseOtherIsolationLevels(t *testing.T) {
	c := newCaller(t)
	for _, call := range []string{
		"acquire('own', 0, 1, 'a', false)", "release('own', 0, 1, 'a')", "confirm('a', 1, true)", "keepalive('own')",
		"end('own')", "revoke('a', 1, '', false)", "clear('a', 'key')", fmt.Sprintf("open(%d, '', 1, '', '', '')", pgruns.Protocol),
	} {
		tx := c.begin(sql.LevelRepeatableRead, "SELECT")
		if _, err := tx.Exec("SELECT holdfast.holdfast_" + call); pgsetup.SQLState(err) != "40001" {
			t.Errorf("%s: %v", call, err)
		}
		testutil.Check(t, tx.Rollback())
	}
}

// A mutex may stay locked for long, as while a synchronous standby is away.
func TestABusyMutexDelaysNoPollAndNoKeepalive(t *testing.T) {
	c := newCaller(t)
	number := c.number("acquire('own', 0, 1, 'billing', false)")
	c.call("waiting", "acquire('rival', 0, 1, 'billing', false)")
	c.exec(fmt.Sprintf(`SELECT holdfast.holdfast_revoke('billing', %d, 'ann', false); SET lock_timeout = '1ms'`, number))
	c.beside(`SELECT pg_advisory_xact_lock(holdfast.holdfast_mutex('billing'))`)
	c.call("waiting", "acquire('rival', 0, 1, 'billing', false)")
	c.want("ann", `SELECT holdfast.holdfast_keepalive('own')->'revoked'->'0.1'->>'by'`)
	c.call("held", "acquire('rival', 1, 1, 'report', false)")
}

func TestOnlyAPlainReleaseSkipsTheSync(t *testing.T) {
	const (
		hold    = "acquire('own', 0, 1, 'a', false)"
		release = "release('own', 0, 1, 'a', (SELECT number FROM holdfast.holdfast_request WHERE session = 'own'))"
		other   = "acquire('rival', 0, 1, 'b', false)"
		age     = "UPDATE holdfast.holdfast_request SET since = since - interval '10 s'"
	)
	for name, test := range map[string]struct {
		before, batch []string
		want          string
	}{
		"plain":              {[]string{hold}, []string{release}, "off"},
		"with a handover":    {[]string{hold, "acquire('rival', 0, 1, 'a', false)"}, []string{release}, "off"},
		"a cancellation":     {[]string{hold}, []string{"release('own', 0, 1, 'a')"}, "remote_apply"},
		"before an acquire":  {[]string{hold}, []string{release, other}, "remote_apply"},
		"after an acquire":   {[]string{hold}, []string{other, release}, "remote_apply"},
		"a long hold":        {[]string{hold, age}, []string{release}, "remote_apply"},
		"a run":              {[]string{"acquire('own', 0, 1, 'a', false, of_key => 'k')"}, []string{release}, "remote_apply"},
		"past its limit":     {[]string{"acquire('own', 0, 1, 'a', false, max_hold_ms => 0)"}, []string{release}, "remote_apply"},
		"a waiter's request": {[]string{"acquire('rival', 0, 1, 'a', false)", hold}, []string{release}, "remote_apply"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCaller(t)
			c.exec(`ALTER DATABASE {database} SET synchronous_commit = remote_apply`)
			for _, step := range test.before {
				if !strings.HasPrefix(step, "UPDATE") {
					step = "SELECT holdfast.holdfast_" + step
				}
				c.exec(step)
			}
			var got string
			batch := c.beside("SELECT holdfast.holdfast_" + strings.Join(test.batch, "; SELECT holdfast.holdfast_"))
			testutil.Check(t, batch.QueryRow(`SHOW synchronous_commit`).Scan(&got))
			if got != test.want {
				t.Errorf("the commit has synchronous_commit = %s, want %s", got, test.want)
			}
		})
	}
}

// A grant must wait for the disk and a synchronous standby, even if the connection's default waits for less.
// A call first returns to that default, so a weak setting that comes from SET does not test this.
func TestAGrantOverridesAWeakDefaultForCommits(t *testing.T) {
	c := newCaller(t)
	for _, setting := range []string{"off", "local"} {
		c.exec(`ALTER DATABASE {database} SET synchronous_commit = ` + setting)
		request, lock := c.next()
		grant := c.beside(fmt.Sprintf(`SELECT holdfast.holdfast_acquire(%s, %s, false)`, request, lock))
		var got string
		testutil.Check(t, grant.QueryRow(`SHOW synchronous_commit`).Scan(&got))
		if got != "on" {
			t.Errorf("with the default %s, a grant commits with synchronous_commit = %s, want on", setting, got)
		}
		testutil.Check(t, grant.Commit())
	}
}

// The release that made the grant has not waited for the disk, so the answer to its waiter must.
func TestAGrantIsAnsweredOnlyAfterAWrite(t *testing.T) {
	const poll = `SELECT (holdfast.holdfast_acquire('rival', 0, 1, 'a', false)->>'state')
	|| ' ' || (pg_current_xact_id_if_assigned() IS NOT NULL)`
	c := newCaller(t)
	number := c.number("acquire('own', 0, 1, 'a', false)")
	c.want("waiting true", poll)
	c.want("waiting false", poll)
	c.call("over", "release('own', 0, 1, 'a', %d)", number)
	for range 2 {
		c.want("held true", poll)
	}
}

// The tickets pace a waiter's polls. Numbers cannot, because other locks take them too.
func TestTicketsCountOneLock(t *testing.T) {
	const place = `SELECT concat_ws(' ', a->>'ticket', a->'holder'->>'ticket', a->>'ahead', a->>'waiters')
FROM holdfast.holdfast_acquire('rival', $1, 1, 'a', false) AS a`
	c := newCaller(t)
	c.want("1 0 0", place, 1)
	c.token("b")
	c.want("2 1 0 1", place, 2)
	c.want("3 1 1 2", place, 3)
	c.call("over", "release('rival', 1, 1, 'a')")
	c.want("3 2 0 1", place, 3)
}

// Each test of a key and the start of its run are under the lock's mutex, so a poll cannot take its own
// client's run for another holder's.
func TestAPollThatWaitsForTheMutexKeepsItsOwnClientsRun(t *testing.T) {
	const ask = "acquire('own', 0, 1, 'billing', false, of_key => 'monday', will_confirm => false)"
	c := newCaller(t)
	number := c.number("acquire('rival', 0, 1, 'billing', false, of_key => 'monday')")
	c.call("waiting", ask)
	c.call("recorded", "confirm('billing', %d, true)", number)

	// The rival gives its key back, and the client starts the run. The poll sees none of that yet.
	handover := c.beside(fmt.Sprintf(`SELECT holdfast.holdfast_confirm('billing', %d, false);
		SELECT holdfast.holdfast_release('rival', 0, 1, 'billing');
		SELECT holdfast.holdfast_`+ask, number))
	poller := testutil.OpenDB(t, "pgx", c.dsn)
	var state string
	ended := make(chan error, 1)
	go func() { ended <- poller.QueryRow("SELECT holdfast.holdfast_" + ask + "->>'state'").Scan(&state) }()
	c.awaitLockWait()
	testutil.Check(t, handover.Commit())
	testutil.Check(t, <-ended)
	if state != "held" {
		t.Errorf("the poll has answered %q", state)
	}
	c.want("own held", queueSQL)
}

func TestOpenRefusesWhatItCannotServe(t *testing.T) {
	c := newCaller(t)
	c.call("unusable", "open(%d, 'later', 1000, '', '', '')", pgruns.Revision+1)
	refuses := func(db *sql.DB, protocol int, want string) {
		t.Helper()
		_, err := db.Exec(`SELECT holdfast.holdfast_open($1, 'new', 1000, '', '', '')`, protocol)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	refuses(c.DB, 6, "this client is too old")

	// With only these rights, a role would work until the next restart.
	c.exec(`GRANT USAGE ON SCHEMA holdfast TO {a}; GRANT ALL ON ALL TABLES IN SCHEMA holdfast TO {a};
GRANT USAGE, SELECT ON ALL SEQUENCES IN SCHEMA holdfast TO {a}`)
	refuses(c.as("{a}").DB, pgruns.Protocol, "permission denied for holdfast.holdfast_token")

	c.exec(`ALTER SEQUENCE holdfast.holdfast_token CACHE 100`)
	refuses(c.DB, pgruns.Protocol, "CACHE 1")
}
