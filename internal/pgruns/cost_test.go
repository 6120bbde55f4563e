//go:build integration

package pgruns_test

import (
	"database/sql"
	"fmt"
	"testing"

	"holdfast/internal/pgruns"
	"holdfast/internal/testkit/pgtest"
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
	for _, table := range []string{"lock", "lock_session", "lock_request", "run", "job_note", "job_revocation"} {
		c.exec(`ALTER TABLE holdfast.holdfast_` + table + ` SET (autovacuum_enabled = false)`)
	}
	c.exec(`SELECT holdfast.holdfast_lock_open(id, 3600000, 'channel', 'label', 'host') FROM unnest(ARRAY['own', 'rival']) AS id`)
	return c
}

// next returns the name of a new request and of a new lock, as arguments.
func (c *caller) next() (request, lock string) {
	c.n++
	return fmt.Sprintf("'own', 0, %d", c.n), fmt.Sprintf("'order/%d'", c.n)
}

func (c *caller) call(wantState, function string, args ...any) {
	c.t.Helper()
	c.want(wantState, "SELECT holdfast.holdfast_"+fmt.Sprintf(function, args...)+"->>'state'")
}

// uses are what programs do. Each leaves no lock held.
var uses = map[string]func(*caller){
	"a pair": func(c *caller) {
		request, lock := c.next()
		c.call("held", "lock_acquire(%s, %s, false)", request, lock)
		c.call("over", "lock_drop(%s)", request)
	},
	"a run": func(c *caller) {
		request, lock := c.next()
		number := c.value(fmt.Sprintf("SELECT holdfast.holdfast_run_acquire(%s, %s, false, 'key', false, false, true, 3600000, '')->>'number'", request, lock))
		c.call("recorded", "run_confirm(%s, %s, true)", lock, number)
		c.call("recorded", "run_release(%s, %s, %s, false, '', '')", request, lock, number)
	},
	"a refusal and a handover": func(c *caller) {
		refused, lock := c.next()
		waiter, _ := c.next()
		c.call("held", "lock_acquire('rival', 0, %d, %s, false)", c.n, lock)
		c.call("refused", "lock_acquire(%s, %s, true)", refused, lock)
		c.call("waiting", "lock_acquire(%s, %s, false)", waiter, lock)
		c.call("waiting", "lock_acquire(%s, %s, false)", waiter, lock)
		c.call("over", "lock_drop('rival', 0, %d)", c.n)
		c.call("held", "lock_acquire(%s, %s, false)", waiter, lock)
		c.call("over", "lock_drop(%s)", waiter)
	},
	"a small session's keepalive and end": func(c *caller) {
		_, lock := c.next()
		c.exec(`INSERT INTO holdfast.holdfast_lock_session VALUES (` + lock + `, '1 h', now(), '', '', '')`)
		c.call("held", "lock_acquire(%s, 0, 1, %[1]s, false)", lock)
		c.call("open", "lock_keepalive(%s)", lock)
		c.call("over", "lock_end(%s)", lock)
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

// The functions cached plans that scanned the almost empty tables, and each acquire visited the
// whole history of its lane.
func TestCostDoesNotDependOnOtherLocks(t *testing.T) {
	const others = 1000
	loads := map[string]func(*caller){
		"the session's own grants": func(c *caller) {
			c.exec(fmt.Sprintf(`SELECT holdfast.holdfast_lock_acquire('own', 0, %d + i, 'kept/' || i, false) FROM generate_series(1, %d) AS i`, c.n, others))
			c.n += others
		},
		"other sessions' runs and waiters": func(c *caller) {
			c.exec(fmt.Sprintf(`
				INSERT INTO holdfast.holdfast_lock_session SELECT i, '1 h', now(), '', '', '' FROM generate_series(1, %d) AS i;
				SELECT holdfast.holdfast_run_acquire(i::text, 0, 1, 'kept/' || i / 2, false, i::text, false, false, false, 3600000, '')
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
	for state, prepare := range map[string]string{"new": "SELECT", "vacuumed": "VACUUM", "analysed": "VACUUM ANALYZE"} {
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

// An acquire looks back only a few requests, so the other rows that have ended must go in other ways.
func TestLaneKeepsOnlyItsLastEndedRequest(t *testing.T) {
	c := newCaller(t)
	const rows = `SELECT string_agg(n || ' ' || state, ', ' ORDER BY n) FROM holdfast.holdfast_lock_request`
	c.exec(`SELECT holdfast.holdfast_lock_acquire('own', 0, i, 'order/' || i, false) FROM generate_series(1, 20) AS i`)
	for range 2 { // a client repeats a release whose answer was lost
		c.exec(`SELECT holdfast.holdfast_lock_drop('own', 0, i) FROM generate_series(2, 20) AS i`)
		c.want("1 held, 20 over", rows)
	}
	c.call("settled", "lock_acquire('own', 0, 2, 'order/2', false)")
	c.call("over", "lock_acquire('own', 0, 20, 'order/20', false)")
	c.want("1 held, 20 over", rows)

	// This is what a release leaves if it saw no later request, and committed long afterwards.
	c.exec(`INSERT INTO holdfast.holdfast_lock_request (session, lane, n, state) VALUES ('own', 0, 10, 'over')`)
	c.n = 20
	uses["a pair"](c)
	c.want("1 held, 10 over, 21 over", rows)
	for c.n < 256 {
		uses["a pair"](c)
	}
	c.want("1 held, 256 over", rows)
}

// The grant of a free lock builds its own answer.
func TestImmediateGrantAnswersLikeItsRepetition(t *testing.T) {
	c := newCaller(t)
	const answer = `SELECT holdfast.holdfast_lock_acquire('own', 0, $1, 'billing', false)::jsonb #- '{holder,held_ms}'`
	for n := range 3 { // the first grant in a database sets its base
		c.want(c.value(answer, n), answer, n)
		c.call("over", "lock_drop('own', 0, %d)", n)
	}
}

// With plans for empty tables, the removal took quadratic time.
func TestDeadWaitersAreRemovedInLinearTime(t *testing.T) {
	const waiters = 1000
	c := newCaller(t)
	c.exec(`VACUUM ANALYZE`)
	addDead := func(count int) {
		c.exec(fmt.Sprintf(`
			INSERT INTO holdfast.holdfast_lock_session SELECT i, '1 s', now() - interval '1 h', '', '', '' FROM generate_series(1, %d) AS i;
			INSERT INTO holdfast.holdfast_lock_request (session, lane, n, state, lock) SELECT i, 0, 1, 'waiting', 'billing' FROM generate_series(1, %[1]d) AS i`, count))
	}
	pair := func() error {
		request, _ := c.next()
		c.call("held", "lock_acquire(%s, 'billing', false)", request)
		c.call("over", "lock_drop(%s)", request)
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
