//go:build integration

package pgruns_test

import (
	"database/sql"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"holdfast/internal/engine/pgruns"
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

// tableStates has statements that change what the planner knows about the tables.
var tableStates = map[string]string{"new": "SELECT", "vacuumed": "VACUUM", "analysed": "VACUUM ANALYZE"}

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

const laneRows = `SELECT string_agg(n || ' ' || state, ', ' ORDER BY n) FROM holdfast.holdfast_lock_request`

// An acquire looks back only a few requests, so the other rows that have ended must go in other ways.
func TestLaneKeepsOnlyItsLastEndedRequest(t *testing.T) {
	c := newCaller(t)
	c.exec(`SELECT holdfast.holdfast_lock_acquire('own', 0, i, 'order/' || i, false) FROM generate_series(1, 20) AS i`)
	for range 2 { // a client repeats a release whose answer was lost
		c.exec(`SELECT holdfast.holdfast_lock_drop('own', 0, i) FROM generate_series(2, 20) AS i`)
		c.want("1 held, 20 over", laneRows)
	}
	c.call("settled", "lock_acquire('own', 0, 2, 'order/2', false)")
	c.call("over", "lock_acquire('own', 0, 20, 'order/20', false)")
	c.want("1 held, 20 over", laneRows)

	// This is what a release leaves if it saw no later request, and committed long afterwards.
	c.exec(`INSERT INTO holdfast.holdfast_lock_request (session, lane, n, state) VALUES ('own', 0, 10, 'over')`)
	c.n = 20
	uses["a pair"](c)
	c.want("1 held, 10 over, 21 over", laneRows)
	for c.n < 256 {
		uses["a pair"](c)
	}
	c.want("1 held, 256 over", laneRows)
}

// Only an acquire deleted the earlier rows, so they piled up while requests were cancelled before they arrived.
func TestLaneKeepsOnlyItsLastCancellation(t *testing.T) {
	c := newCaller(t)
	c.call("held", "lock_acquire('own', 0, 1, 'billing', false)")
	c.exec(`SELECT holdfast.holdfast_lock_drop('own', 0, i) FROM generate_series(2, 20) AS i`)
	c.call("settled", "lock_acquire('own', 0, 19, 'report', false)")
	c.call("over", "lock_acquire('own', 0, 20, 'report', false)")
	c.want("1 held, 20 over", laneRows)
}

// A client sends no request that a duplicate has answered, and each such gap left a row behind.
func TestLaneKeepsNoRowBeforeAGap(t *testing.T) {
	c := newCaller(t)
	for range 3 {
		c.n += 10
		uses["a pair"](c)
	}
	c.want("33 over", laneRows)
	c.call("over", "lock_drop('own', 0, 50)")
	c.want("50 over", laneRows)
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
	return testutil.Must(strconv.Atoi(c.value(`SELECT sum(pg_stat_get_tuples_returned(oid)) FROM pg_class WHERE relname LIKE 'holdfast_run%'`)))(c.t)
}

// runAndRepeat lets a new key of one job fail and then succeed, and asks for it once more.
func (c *caller) runAndRepeat() {
	key := c.n
	const acquire = "run_acquire(%s, 'billing', false, '%d', true, false, true, 3600000, '')"
	for _, failed := range []bool{true, false} {
		request, _ := c.next()
		number := c.value(fmt.Sprintf("SELECT holdfast.holdfast_"+acquire+"->>'number'", request, key))
		c.call("recorded", "run_confirm('billing', %s, true)", number)
		c.call("recorded", "run_release(%s, 'billing', %s, %t, '', '')", request, number, failed)
	}
	request, _ := c.next()
	c.call("used", acquire, request, key)
}

// A cached plan compared each of the session's rows with each of its locks' names. No counter shows that.
func TestEndOfSessionHashesItsLockNames(t *testing.T) {
	c := newCaller(t)
	c.call("held", "lock_acquire('own', 0, 1, 'billing', false)")
	config := testutil.Must(pgconn.ParseConfig(c.dsn))(t)
	var plan string
	config.OnNotice = func(_ *pgconn.PgConn, notice *pgconn.Notice) {
		if strings.Contains(notice.Message, "Delete on holdfast_lock_request") {
			plan = notice.Message
		}
	}
	conn := testutil.Must(pgconn.ConnectConfig(t.Context(), config))(t)
	defer conn.Close(t.Context())
	testutil.Must(conn.Exec(t.Context(), `
		LOAD 'auto_explain';
		SET auto_explain.log_min_duration = 0;
		SET auto_explain.log_nested_statements = on;
		SET auto_explain.log_level = notice;
		SELECT holdfast.holdfast_lock_end('own')`).ReadAll())(t)
	if !strings.Contains(plan, "hashed SubPlan") {
		t.Errorf("the session's rows are deleted by this plan:\n%s", plan)
	}
}

// The check of a waiter looked up a session for each request in the queue.
func TestPollReadsEachWaitingSessionOnce(t *testing.T) {
	const waiters = 200
	c := newCaller(t)
	c.exec(fmt.Sprintf(`SELECT holdfast.holdfast_lock_acquire('own', i, 1, 'billing', false) FROM generate_series(0, %d) AS i`, waiters))
	reads := testutil.Must(pgtest.ReadsPerCall(t.Context(), c.DB, 5, func() error {
		c.call("waiting", "lock_acquire('own', 1, 1, 'billing', false)")
		return nil
	}))(t)
	// It reads the queue once to check it, and once to count it.
	if reads.Rows > 2.5*waiters {
		t.Errorf("a poll among %d waiters read %+v", waiters, reads)
	}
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
