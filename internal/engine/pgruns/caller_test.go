//go:build integration

package pgruns_test

import (
	"fmt"
	"strconv"
	"testing"

	"holdfast/internal/engine/pgruns"
	"holdfast/internal/testkit/testutil"
)

// A caller makes the calls of the session "own" on one connection, which keeps its plans.
type caller struct {
	*database
	n int // of the last request on lane 0
}

func newCaller(t *testing.T) *caller {
	c := &caller{database: newDatabase(t)}
	c.DB.SetMaxOpenConns(1)
	c.exec(pgruns.UpgradeSQL(c.Schema, pgruns.UpgradeOptions{}))
	// Autovacuum would count as reads, and replace the plans.
	for _, table := range []string{"session", "lane", "request", "outcome", "ending"} {
		c.exec(`ALTER TABLE holdfast.holdfast_` + table + ` SET (autovacuum_enabled = false)`)
	}
	c.open("own")
	c.open("rival")
	return c
}

func (c *caller) open(session string) {
	c.t.Helper()
	c.call("open", "open(%d, '%s', 3600000, 'channel', '%[2]s', 'host')", pgruns.Protocol, session)
}

// expire lets a session's lease run out.
func (c *caller) expire(session string) {
	c.t.Helper()
	c.exec(`UPDATE holdfast.holdfast_session SET heard = heard - 2 * ttl WHERE id = '` + session + `'`)
}

// next returns the name of a new request and of a new lock, as arguments.
func (c *caller) next() (request, lock string) {
	c.n++
	return fmt.Sprintf("'own', 0, %d", c.n), fmt.Sprintf("'order/%d'", c.n)
}

// call calls a function, and checks the state of its answer.
func (c *caller) call(wantState, function string, args ...any) {
	c.t.Helper()
	c.want(wantState, "SELECT holdfast.holdfast_"+fmt.Sprintf(function, args...)+"->>'state'")
}

// field calls a function, and returns a field of its answer.
func (c *caller) field(name, function string, args ...any) string {
	c.t.Helper()
	return c.value("SELECT holdfast.holdfast_" + fmt.Sprintf(function, args...) + "->>'" + name + "'")
}

// number calls a function that must grant a lock, and returns the grant's number.
func (c *caller) number(function string, args ...any) int64 {
	c.t.Helper()
	return testutil.Must(strconv.ParseInt(c.field("number", function, args...), 10, 64))(c.t)
}

// token takes and releases a lock, and returns its number.
func (c *caller) token(lock string) int64 {
	c.t.Helper()
	request, _ := c.next()
	number := c.number("acquire(%s, '%s', false)", request, lock)
	c.call("over", "release(%s, '%s')", request, lock)
	return number
}

// rowsSQL counts the rows of all tables but the history.
const rowsSQL = `SELECT (SELECT count(*) FROM holdfast.holdfast_epoch) + (SELECT count(*) FROM holdfast.holdfast_session)
	+ (SELECT count(*) FROM holdfast.holdfast_lane) + (SELECT count(*) FROM holdfast.holdfast_request)
	+ (SELECT count(*) FROM holdfast.holdfast_outcome) + (SELECT count(*) FROM holdfast.holdfast_schedule)
	+ (SELECT count(*) FROM holdfast.holdfast_last_hold)`

// queueSQL describes all requests.
const queueSQL = `SELECT coalesce(string_agg(session || ' ' || state, ', ' ORDER BY lock, ticket), '')
FROM holdfast.holdfast_request`

// addRequests adds sessions that have one request each, for the lock that an SQL expression of i names.
func (c *caller) addRequests(count int, state, lock string) {
	c.exec(fmt.Sprintf(`
		INSERT INTO holdfast.holdfast_session (id, ttl, heard, channel, label, host)
		SELECT 'added' || i, '1 h', now(), 'channel', '', '' FROM generate_series(1, %d) AS i;
		INSERT INTO holdfast.holdfast_request
			(session, lane, n, lock, state, since, ticket, kind, permits, is_shared, number, token, token_prefix)
		SELECT 'added' || i, 0, 1, %s, '%s', now(), 1 + i, 'plain', 1, false, number, number, number
		FROM generate_series(1, %[1]d) AS i, LATERAL (SELECT CASE WHEN '%[3]s' = 'held' THEN i END) AS g (number)`,
		count, lock, state))
}
