//go:build integration

package pgruns_test

import (
	"fmt"
	"os"
	"regexp"
	"testing"

	"holdfast/internal/base/pgsetup"
	"holdfast/internal/engine/pgruns"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

// withTerms is the call for a permit or a shared lock. The other arguments are SQL.
func withTerms(terms any, request, lock string) string {
	return fmt.Sprintf(`(CASE WHEN set_config('holdfast.terms', '%v', true) IS NOT NULL
		THEN holdfast.holdfast_lock_acquire(%s, %s, false) END)`, terms, request, lock)
}

func TestTheHighestLimit(t *testing.T) {
	c := newCaller(t)
	c.call("held", "lock_acquire('rival', 0, 1, 'other', false)")
	permit := withTerms(pgruns.MaxPermits, "'own', i, 1", "'partner'")
	c.want("1000", `SELECT count(DISTINCT split_part(answer->>'token_prefix', '.', 3)) FILTER (WHERE answer->>'state' = 'held')
FROM (SELECT `+permit+` AS answer FROM generate_series(1, 1001) AS i OFFSET 0) AS answers`)
	c.call("over", "lock_drop('own', 700, 1)")
	c.want("x699", `SELECT split_part(`+permit+`->>'token_prefix', '.', 3) FROM (VALUES (1001)) AS last (i)`)

	// The slot of a revocation is known even after the request's row has gone.
	number := c.value(`SELECT number FROM holdfast.holdfast_lock_request WHERE lane = 1000`)
	c.call("held", "lock_acquire('own', 1000, 2, 'later', false)")
	for range 2 {
		c.want("999", `SELECT holdfast.holdfast_job_revoke('partner', $1, 'ann', true)->>'Slot'`, number)
	}

	_, err := c.DB.Exec(`SELECT ` + withTerms(pgruns.MaxPermits+1, "'rival', 1, 1", "'larger'"))
	if pgsetup.SQLState(err) != "22023" {
		t.Errorf("a larger limit: %v", err)
	}
}

func TestTermsApplyToOneCall(t *testing.T) {
	c := newCaller(t)
	c.want("s0 x0", `SELECT concat_ws(' ', split_part(`+withTerms("shared", "'own', 0, 1", "'a'")+`->>'token_prefix', '.', 3),
	split_part(holdfast.holdfast_lock_acquire('own', 1, 1, 'b', false)->>'token_prefix', '.', 3))`)
}

// Opening a session deletes the requests of dead ones, and grants nothing.
func TestAPollFindsTheRoomThatNobodyHasPassedOn(t *testing.T) {
	for _, terms := range []string{"2", "shared"} {
		t.Run(terms, func(t *testing.T) {
			c := newCaller(t)
			c.exec(`SELECT ` + withTerms(terms, "'own', 0, 1", "'a'"))
			if terms == "shared" {
				c.call("waiting", "lock_acquire('rival', 0, 1, 'a', false)")
			} else {
				c.exec(`SELECT ` + withTerms(terms, "'rival', 0, 1", "'a'"))
			}
			poll := `SELECT ` + withTerms(terms, "'own', 1, 1", "'a'") + `->>'state'`
			c.want("waiting", poll)
			c.want("waiting false", `SELECT (`+poll+`) || ' ' || (pg_current_xact_id_if_assigned() IS NOT NULL)`)
			c.exec(`UPDATE holdfast.holdfast_lock_session SET heard = heard - 2 * ttl WHERE id = 'rival'`)
			c.call("open", "lock_open('third', 3600000, 'channel', '', '')")
			c.want("held", poll)
		})
	}
}

// A writer's token that a restore has lost may have reached the gates, which then refuse the earlier readers' token.
func TestNoReaderJoinsAcrossANewBase(t *testing.T) {
	c := newCaller(t)
	first := c.value(`SELECT ` + withTerms("shared", "'own', 0, 1", "'a'") + `->>'number'`)
	isSealed := `SELECT (` + pgruns.InSchema(pgruns.SQL("query/lock"), c.Schema) + `)::json->>'Sealed'`
	c.want("false", isSealed, "a")
	c.exec(`UPDATE holdfast.holdfast_lock_domain SET home = 'former primary'`)
	second := withTerms("shared", "'rival', 0, 1", "'a'")
	c.want("waiting", `SELECT `+second+`->>'state'`)
	c.want("true", isSealed, "a") // or nothing tells an operator why the reader waits
	c.call("over", "lock_drop('own', 0, 1)")
	c.want("true", `SELECT split_part(`+second+`->>'token_prefix', '@', 1)::bigint > `+first+` + 1000`)
}

func TestAPermitReadsOnlyItsOwnLock(t *testing.T) {
	for state, prepare := range tableStates {
		t.Run(state, func(t *testing.T) {
			c := newCaller(t)
			cost := func() pgtest.Reads {
				return testutil.Must(pgtest.ReadsPerCall(t.Context(), c.DB, 10, func() error {
					for _, terms := range []string{"3", "shared"} {
						first, lock := c.next()
						second, _ := c.next()
						c.want("held", `SELECT `+withTerms(terms, first, lock)+`->>'state'`)
						c.want("held", `SELECT `+withTerms(terms, second, lock)+`->>'state'`)
						c.call("over", "lock_drop(%s)", first)
						c.call("over", "lock_drop(%s)", second)
					}
					return nil
				}))(t)
			}
			cost()
			c.exec(prepare)
			idle := cost()
			c.exec(`SELECT ` + withTerms(3, "'own', i, 1", "'kept/' || i / 5") + ` FROM generate_series(1, 1000) AS i`)
			if busy := cost(); idle.Rows == 0 || busy.Rows > 2*idle.Rows {
				t.Errorf("permits and readers read %+v on an idle engine, but now %+v", idle, busy)
			}
		})
	}
}

// For each grant of the session, a keepalive read all holders of its lock in search of a waiter.
func TestKeepaliveTakesLinearWorkWithManyPermits(t *testing.T) {
	const permits = 300
	c := newCaller(t)
	m := newMeter(c)
	c.exec(fmt.Sprintf(`SELECT %s FROM generate_series(1, %d) AS i`, withTerms(permits, "'own', i, 1", "'a'"), permits))
	for _, contended := range []int{0, permits} {
		if work := m.measure(`SELECT holdfast.holdfast_lock_keepalive('own')`); work.rows > 10*permits {
			t.Errorf("the keepalive of %d permits has read %.0f rows", permits, work.rows)
		}
		c.want(fmt.Sprint(contended), `SELECT count(*) FILTER (WHERE held->>'contended' = 'true')
FROM json_array_elements(holdfast.holdfast_lock_keepalive('own')->'held') AS held`)
		c.want("waiting", `SELECT `+withTerms(permits, "'rival', 0, 1", "'a'")+`->>'state'`)
	}
}

func TestTheManualsViewShowsEachRequest(t *testing.T) {
	c := newCaller(t)
	page := testutil.Must(os.ReadFile("../../../docs/guides/engines/postgresql.md"))(t)
	c.exec(string(regexp.MustCompile(`(?s)CREATE TEMP VIEW.*?;`).Find(page)))
	c.exec(`SELECT ` + withTerms(2, "'own', i, 1", "'a'") + ` FROM generate_series(1, 3) AS i`)
	c.exec(`SELECT ` + withTerms("shared", "'own', i, 1", "'b'") + ` FROM generate_series(4, 5) AS i`)
	c.exec(`SELECT holdfast.holdfast_lock_acquire('own', i, 1, 'c', false) FROM generate_series(6, 7) AS i`)
	c.want("a held f 2 0 1, a held f 2 1 2, a waiting f 2, b held t 1 0 1, b held t 1 0 1, c held f 1 1, c waiting f 1",
		`SELECT string_agg(concat_ws(' ', lock, state, shared, permits, slot, token), ', ' ORDER BY place) FROM holdfast_queue`)
}
