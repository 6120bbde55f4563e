//go:build integration

package pgruns_test

import (
	"fmt"
	"testing"

	"holdfast/internal/base/pgsetup"
	"holdfast/internal/engine/pgruns"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

const reader = "shared => true"

// withTerms is the call for a permit or a shared lock. All arguments are SQL.
func withTerms(terms any, request, lock string) string {
	return fmt.Sprintf(`holdfast.holdfast_acquire(%s, %s, false, %v)`, request, lock, terms)
}

func TestTheHighestLimit(t *testing.T) {
	c := newCaller(t)
	permit := withTerms(pgruns.MaxPermits, "'own', i, 1", "'partner'")
	c.want("1000", `SELECT count(DISTINCT split_part(answer->>'token_prefix', '.', 3)) FILTER (WHERE answer->>'state' = 'held')
FROM (SELECT `+permit+` AS answer FROM generate_series(1, 1001) AS i OFFSET 0) AS answers`)
	c.call("over", "release('own', 700, 1, 'partner')")
	c.want("x699", `SELECT split_part(`+permit+`->>'token_prefix', '.', 3) FROM (VALUES (1001)) AS last (i)`)

	// The slot of a revocation is known even after it has gone to another holder.
	number := c.value(`SELECT number FROM holdfast.holdfast_request WHERE lane = 1000`)
	for range 2 {
		c.want("r999", `SELECT split_part(holdfast.holdfast_revoke('partner', $1, 'ann', true)->>'token_prefix', '.', 3)`, number)
	}

	for _, terms := range []any{0, pgruns.MaxPermits + 1, "2, " + reader, "2, of_key => 'k'", reader + ", of_key => 'k'"} {
		_, err := c.DB.Exec(`SELECT ` + withTerms(terms, "'rival', 1, 1", "'invalid'"))
		if pgsetup.SQLState(err) != "22023" {
			t.Errorf("the terms %v: %v", terms, err)
		}
	}
}

// A waiter with another limit got a free slot beside the holders.
func TestAnotherLimitWaitsUntilTheLockHasDrained(t *testing.T) {
	const ask = "acquire('rival', %d, 1, 'a', %t, %d, awaits_limit => %t)"
	c := newCaller(t)
	c.call("held", "acquire('own', 0, 1, 'a', false, 3)")
	c.call("refused", ask, 1, false, 5, false)
	c.call("refused", ask, 2, true, 5, true)
	c.call("refused", ask, 3, false, 1, true)
	c.call("waiting", ask, 4, false, 5, true)
	c.call("waiting", ask, 5, false, 5, true)
	c.call("waiting", ask, 6, false, 3, false) // it overtakes nobody, although there is room
	c.call("over", "release('own', 0, 1, 'a')")
	c.want("rival held, rival held, rival waiting", queueSQL)

	c.call("held", "acquire('own', 1, 1, 'exclusive', false)")
	c.call("refused", "acquire('rival', 7, 1, 'exclusive', false, 5, awaits_limit => true)")
}

// The end of a session passes on only so many locks.
func TestAPollFindsTheRoomThatNobodyHasPassedOn(t *testing.T) {
	for _, terms := range []string{"2", reader} {
		t.Run(terms, func(t *testing.T) {
			c := newCaller(t)
			c.exec(`SELECT ` + withTerms(terms, "'own', 0, 1", "'a'"))
			if terms == reader {
				c.call("waiting", "acquire('rival', 0, 1, 'a', false)")
			} else {
				c.exec(`SELECT ` + withTerms(terms, "'rival', 0, 1", "'a'"))
			}
			poll := `SELECT ` + withTerms(terms, "'own', 1, 1", "'a'") + `->>'state'`
			c.want("waiting", poll)
			c.want("waiting false", `SELECT (`+poll+`) || ' ' || (pg_current_xact_id_if_assigned() IS NOT NULL)`)
			c.exec(`DELETE FROM holdfast.holdfast_request WHERE session = 'rival'`)
			c.want("held", poll)
		})
	}
}

// After a restart no reader could join, so a rolling deployment with long readers never finished. A joiner
// with the new incarnation would have a token that gates take for a fork.
func TestReadersJoinAcrossANewBase(t *testing.T) {
	c := newCaller(t)
	first := c.value(`SELECT ` + withTerms(reader, "'own', 0, 1", "'a'") + `->>'token_prefix'`)
	c.exec(`UPDATE holdfast.holdfast_epoch SET home = 'before a restart'`)
	c.want(first, `SELECT `+withTerms(reader, "'rival', 0, 1", "'a'")+`->>'token_prefix'`)
	c.want("false", `SELECT strpos($1, incarnation) > 0 FROM holdfast.holdfast_epoch`, first)
}

// A joiner would get the token that a revoked reader still has.
func TestNoReaderJoinsAfterARevocation(t *testing.T) {
	c := newCaller(t)
	revoked := c.value(`SELECT ` + withTerms(reader, "'own', 0, 1", "'a'") + `->>'number'`)
	c.want("held", `SELECT `+withTerms(reader, "'own', 1, 1", "'a'")+`->>'state'`)
	c.exec(`SELECT holdfast.holdfast_revoke('a', ` + revoked + `, 'ann', false)`)
	c.want("waiting", `SELECT `+withTerms(reader, "'rival', 0, 1", "'a'")+`->>'state'`)
}

func TestAPermitReadsOnlyItsOwnLock(t *testing.T) {
	for state, prepare := range tableStates {
		t.Run(state, func(t *testing.T) {
			c := newCaller(t)
			cost := func() pgtest.Reads {
				return testutil.Must(pgtest.ReadsPerCall(t.Context(), c.DB, 10, func() error {
					for _, terms := range []string{"3", reader} {
						first, lock := c.next()
						second, _ := c.next()
						c.want("held", `SELECT `+withTerms(terms, first, lock)+`->>'state'`)
						c.want("held", `SELECT `+withTerms(terms, second, lock)+`->>'state'`)
						c.call("over", "release(%s, %s)", first, lock)
						c.call("over", "release(%s, %s)", second, lock)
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
		if work := m.measure(`SELECT holdfast.holdfast_keepalive('own')`); work.rows > 10*permits {
			t.Errorf("the keepalive of %d permits has read %.0f rows", permits, work.rows)
		}
		c.want(fmt.Sprint(contended), `SELECT count(*) FILTER (WHERE held->>'contended' = 'true')
FROM json_array_elements(holdfast.holdfast_keepalive('own')->'held') AS held`)
		c.want("waiting", `SELECT `+withTerms(permits, "'rival', 0, 1", "'a'")+`->>'state'`)
	}
}
