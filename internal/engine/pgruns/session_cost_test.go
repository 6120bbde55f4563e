//go:build integration

package pgruns_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"holdfast/internal/engine/pgruns"
	"holdfast/internal/testkit/testutil"
)

// A planNode is a step of an executed plan. Its counts of rows are averages for one loop.
type planNode struct {
	Loops      float64 `json:"Actual Loops"`
	Returned   float64 `json:"Actual Rows"`
	Filtered   float64 `json:"Rows Removed by Filter"`
	Mismatched float64 `json:"Rows Removed by Join Filter"`
	Plans      []planNode
}

func (n planNode) rows() float64 {
	rows := n.Loops * (n.Returned + n.Filtered + n.Mismatched)
	for _, child := range n.Plans {
		rows += child.rows()
	}
	return rows
}

// work is what the statements of a call have done, including those inside functions. Unlike the
// server's counters, it includes the rows that a join compares in memory.
type work struct {
	statements int
	rows       float64
}

// A meter is a connection that counts its work.
type meter struct {
	t    *testing.T
	conn *pgconn.PgConn
	work work
}

func newMeter(c *caller) *meter {
	m := &meter{t: c.t}
	config := testutil.Must(pgconn.ParseConfig(c.dsn))(c.t)
	config.OnNotice = func(_ *pgconn.PgConn, notice *pgconn.Notice) {
		var executed struct{ Plan planNode }
		_, text, _ := strings.Cut(notice.Message, "plan:")
		testutil.Check(c.t, json.Unmarshal([]byte(text), &executed))
		m.work.statements++
		m.work.rows += executed.Plan.rows()
	}
	m.conn = testutil.Must(pgconn.ConnectConfig(c.t.Context(), config))(c.t)
	c.t.Cleanup(func() { _ = m.conn.Close(context.Background()) })
	m.measure(`
		LOAD 'auto_explain';
		SET auto_explain.log_min_duration = 0;
		SET auto_explain.log_nested_statements = on;
		SET auto_explain.log_analyze = on;
		SET auto_explain.log_timing = off;
		SET auto_explain.log_format = json;
		SET auto_explain.log_level = notice`)
	return m
}

func (m *meter) measure(statements string) work {
	m.t.Helper()
	m.work = work{}
	testutil.Must(m.conn.Exec(m.t.Context(), statements).ReadAll())(m.t)
	return m.work
}

// firstLock returns the work of a new session's first lock, and ends that session.
func (m *meter) firstLock() work {
	first := m.measure(fmt.Sprintf(`
		SELECT holdfast.holdfast_open(%d, 'new', 3600000, 'channel', 'label', 'host');
		SELECT holdfast.holdfast_acquire('new', 0, 1, 'billing', false)`, pgruns.Protocol))
	m.measure(`SELECT holdfast.holdfast_end('new')`)
	return first
}

// addHolders adds sessions with one lock each.
func (c *caller) addHolders(count int) { c.addRequests(count, "held", "'kept/' || i") }

// The search for the requests of deleted sessions compared each request with each session, if its
// plan or the statistics came from almost empty tables.
func TestFirstLockTakesLinearWorkWithStalePlans(t *testing.T) {
	// Tables that have pages but no live rows are taken for empty, however much they grow.
	cleanups := map[string]string{"vacuumed": "VACUUM ANALYZE", "only analysed": "ANALYZE"}
	for sessions, workMem := range map[int]string{2000: "4MB", 10000: "256kB"} {
		for name, cleanup := range cleanups {
			t.Run(fmt.Sprintf("%d sessions in %s tables", sessions, name), func(t *testing.T) {
				c := newCaller(t)
				c.addHolders(300)
				c.exec(`DELETE FROM holdfast.holdfast_session; DELETE FROM holdfast.holdfast_request`)
				c.exec(cleanup)
				m := newMeter(c)
				m.measure(`SET work_mem = '` + workMem + `'`)
				for range 10 { // a connection keeps a plan after five uses
					m.firstLock()
				}
				c.addHolders(sessions)
				stale := m.firstLock()
				c.exec(`ANALYZE`)
				fresh := m.firstLock()
				t.Logf("%.0f rows with stale plans, and %.0f after ANALYZE", stale.rows, fresh.rows)
				if stale.rows > 4*fresh.rows || fresh.rows > 16*float64(sessions) {
					t.Error("want at most four times as many with stale plans, and sixteen for each session after ANALYZE")
				}
			})
		}
	}
}

// The end of a session looked at the queue of each of its locks. With very many, the client gave up before the commit.
func TestEndOfSessionPassesOnTheLocksWithAQueue(t *testing.T) {
	const locks = 6000
	c := newCaller(t)
	m := newMeter(c)
	for first := 1; first <= locks; first += 1000 { // a transaction has room for only so many mutexes
		c.exec(fmt.Sprintf(`SELECT holdfast.holdfast_acquire('own', 0, i, 'order/' || i, false)
FROM generate_series(%d, %[1]d + 999) AS i`, first))
	}
	c.call("waiting", "acquire('rival', 0, 1, 'order/7', false)")
	c.call("waiting", "acquire('rival', 1, 1, 'order/5400', false)")
	closing := m.measure(`SELECT holdfast.holdfast_end('own')`)
	if closing.statements > locks || closing.rows > 15*locks {
		t.Errorf("the end of a session with %d locks does %+v", locks, closing)
	}
	c.want("rival held, rival held", queueSQL)
}
