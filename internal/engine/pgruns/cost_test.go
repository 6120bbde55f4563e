//go:build integration

package pgruns_test

import (
	"database/sql"
	"fmt"
	"strconv"
	"testing"

	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

// uses are what programs do. Each leaves no lock held.
var uses = map[string]func(*caller){
	"a pair": func(c *caller) {
		request, lock := c.next()
		c.call("held", "acquire(%s, %s, false)", request, lock)
		c.call("over", "release(%s, %s)", request, lock)
	},
	"a run": func(c *caller) {
		request, lock := c.next()
		number := c.number("acquire(%s, %s, false, of_key => 'key')", request, lock)
		c.call("recorded", "confirm(%s, %d, true)", lock, number)
		c.call("recorded", "release(%s, %s, %d, 'succeeded')", request, lock, number)
	},
	"a list of runs": func(c *caller) {
		var list []entry
		for lane := 1; lane <= 2; lane++ {
			c.n++
			list = append(list, acquireOf(lane, c.n, fmt.Sprint("order/", c.n)).with(entry{"key": "key"}))
		}
		number := c.serve(list...)[0]["number"]
		for _, action := range []string{"confirm", "release"} {
			grant := entry{"action": action, "number": number, "used": true}
			if state := c.serve(list[0].with(grant), list[1].with(grant))[1]["state"]; state != "recorded" {
				c.t.Errorf("%s: got %v", action, state)
			}
		}
	},
	"a refusal and a handover": func(c *caller) {
		refused, lock := c.next()
		waiter, _ := c.next()
		c.call("held", "acquire('rival', 0, %d, %s, false)", c.n, lock)
		c.call("refused", "acquire(%s, %s, true)", refused, lock)
		c.call("waiting", "acquire(%s, %s, false)", waiter, lock)
		c.call("waiting", "acquire(%s, %s, false)", waiter, lock)
		c.call("over", "release('rival', 0, %d, NULL)", c.n)
		c.call("held", "acquire(%s, %s, false)", waiter, lock)
		c.call("over", "release(%s, %s)", waiter, lock)
	},
	"a small session's keepalive and end": func(c *caller) {
		_, lock := c.next()
		c.exec(`INSERT INTO holdfast.holdfast_session VALUES (` + lock + `, '1 h', now(), NULL, NULL, '', '', '')`)
		c.call("held", "acquire(%s, 0, 1, %[1]s, false)", lock)
		c.call("open", "keepalive(%s)", lock)
		c.call("over", "end(%s)", lock)
	},
}

// costs returns what each use reads on average.
func (c *caller) costs(count int) map[string]pgtest.Reads {
	costs := map[string]pgtest.Reads{}
	for name, use := range uses {
		costs[name] = testutil.Must(pgtest.ReadsPerCall(c.t.Context(), c.DB, count, func() error {
			use(c)
			return nil
		}))(c.t)
	}
	return costs
}

// tableStates has statements that change what the planner knows about the tables.
var tableStates = map[string]string{"new": "SELECT", "vacuumed": "VACUUM", "analysed": "VACUUM ANALYZE"}

// The functions cached plans that scanned the almost empty tables, and each acquire visited the
// whole history of its lane.
func TestCostDoesNotDependOnOtherLocks(t *testing.T) {
	const others = 1000
	loads := map[string]func(*caller){
		"the session's own grants": func(c *caller) {
			c.exec(fmt.Sprintf(`SELECT holdfast.holdfast_acquire('own', 0, %d + i, 'kept/' || i, false) FROM generate_series(1, %d) AS i`, c.n, others))
			c.n += others
		},
		"other sessions' runs and waiters": func(c *caller) {
			c.exec(fmt.Sprintf(`
				INSERT INTO holdfast.holdfast_session
				SELECT i, '1 h', now(), NULL, NULL, 'channel', '', '' FROM generate_series(1, %d) AS i;
				SELECT holdfast.holdfast_acquire(i::text, 0, 1, 'kept/' || i / 2, false, of_key => i::text)
				FROM generate_series(1, %[1]d) AS i`, others))
		},
		"an old snapshot": func(c *caller) {
			dump := testutil.Must(testutil.OpenDB(c.t, "pgx", c.dsn).BeginTx(c.t.Context(), &sql.TxOptions{Isolation: sql.LevelRepeatableRead}))(c.t)
			testutil.Must(dump.Exec(`SELECT 1`))(c.t)
			for range others {
				uses["a pair"](c)
			}
		},
	}
	for state, prepare := range tableStates {
		for name, load := range loads {
			t.Run(state+" tables and "+name, func(t *testing.T) {
				c := newCaller(t)
				c.costs(1)
				c.exec(prepare)
				idle := c.costs(10)
				load(c)
				for use, busy := range c.costs(20) {
					t.Logf("%s: %+v idle, %+v busy", use, idle[use], busy)
					// The indexes are a level deeper, and a snapshot keeps two versions of each row.
					if idle[use].Rows == 0 || busy.Rows > 3*idle[use].Rows || busy.Buffers > 2*idle[use].Buffers {
						t.Errorf("%s reads %+v on an idle engine, but now %+v", use, idle[use], busy)
					}
				}
			})
		}
	}
}

// The index of a lock's runs looked as good as the primary key, so each run read all earlier ones.
func TestCostDoesNotDependOnEarlierRuns(t *testing.T) {
	const earlier = 100
	for _, runsBefore := range []int{0, 1, 5} {
		for state, prepare := range tableStates {
			t.Run(fmt.Sprintf("%s tables with %d runs", state, runsBefore), func(t *testing.T) {
				c := newCaller(t)
				for range runsBefore {
					c.runAndRepeat()
				}
				c.exec(prepare)
				for range earlier {
					c.runAndRepeat()
				}
				before := c.runsRead()
				c.runAndRepeat()
				if read := c.runsRead() - before; read == 0 || read >= 2*earlier {
					t.Errorf("a key's runs read %d rows beside %d earlier runs", read, 2*earlier)
				}
			})
		}
	}
}

// runsRead counts only the table of runs. The transactions of other tests can keep a lock's ended requests in its index.
func (c *caller) runsRead() int {
	c.exec(`SELECT pg_stat_force_next_flush()`)
	return testutil.Must(strconv.Atoi(c.value(`SELECT sum(pg_stat_get_tuples_returned(oid)) FROM pg_class WHERE relname LIKE 'holdfast_outcome%'`)))(c.t)
}

// runAndRepeat lets a new key of one job fail and then succeed, and asks for it once more.
func (c *caller) runAndRepeat() {
	key := c.n
	const acquire = "acquire(%s, 'billing', false, of_key => '%d', retry_failed => true)"
	for _, outcome := range []string{"failed", "succeeded"} {
		request, _ := c.next()
		number := c.number(acquire, request, key)
		c.call("recorded", "confirm('billing', %d, true)", number)
		c.call("recorded", "release(%s, 'billing', %d, '%s')", request, number, outcome)
	}
	request, _ := c.next()
	c.call("used", acquire, request, key)
}

// A poll and a handover read the whole queue, and a session for each of its requests.
func TestHandoverDoesNotDependOnTheQueue(t *testing.T) {
	for state, prepare := range tableStates {
		t.Run(state, func(t *testing.T) {
			c := newCaller(t)
			m := newMeter(c)
			c.exec(prepare)
			handover := func(waiters int) work {
				c.exec(`DELETE FROM holdfast.holdfast_request; DELETE FROM holdfast.holdfast_session WHERE id ~ 'added'`)
				request, _ := c.next()
				c.call("held", "acquire(%s, 'billing', false)", request)
				c.addRequests(waiters, "waiting", "'billing'")
				// Whether the sequence catches up with the clock would depend on the test's speed.
				c.exec(`UPDATE holdfast.holdfast_epoch SET raised = NULL`)
				defer c.want("added1", `SELECT session FROM holdfast.holdfast_request WHERE state = 'held'`)
				return m.measure(fmt.Sprintf(`
					SELECT holdfast.holdfast_acquire('added%d', 0, 1, 'billing', false);
					SELECT holdfast.holdfast_release(%s, 'billing');
					SELECT holdfast.holdfast_acquire('added1', 0, 1, 'billing', false);
					SELECT holdfast.holdfast_acquire('rival', 0, %d, 'billing', false)`, waiters, request, c.n))
			}
			if short, long := handover(2), handover(2000); short.rows == 0 || long != short {
				t.Errorf("a handover and two polls do %+v beside 2 waiters, and %+v beside 2000", short, long)
			}
		})
	}
}

// With plans for empty tables, the removal took quadratic time.
func TestDeadWaitersAreRemovedInLinearTime(t *testing.T) {
	const waiters = 1000
	c := newCaller(t)
	c.exec(`VACUUM ANALYZE`)
	addDead := func(count int) {
		c.exec(`DELETE FROM holdfast.holdfast_session WHERE id ~ 'added'`)
		c.addRequests(count, "waiting", "'billing'")
		c.exec(`UPDATE holdfast.holdfast_session SET heard = heard - 2 * ttl WHERE id ~ 'added'`)
	}
	pair := func() error {
		c.token("billing")
		return nil
	}
	for range 10 {
		addDead(1)
		testutil.Check(t, pair())
	}
	addDead(waiters)
	if reads := testutil.Must(pgtest.ReadsPerCall(t.Context(), c.DB, 1, pair))(t); reads.Rows > 30*waiters {
		t.Errorf("the removal of %d waiters read %+v", waiters, reads)
	}
}
