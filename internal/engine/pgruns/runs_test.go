//go:build integration

package pgruns_test

import (
	"database/sql"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"holdfast/internal/base/jobtime"
	"holdfast/internal/engine/pgruns"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

// ask sends a request for a key of the lock billing.
func (c *caller) ask(key string, remember time.Duration) (request, state string) {
	request, _ = c.next()
	return request, c.value(fmt.Sprintf(
		`SELECT holdfast.holdfast_acquire(%s, 'billing', false,
	of_key => '%s', will_confirm => false, remember_ms => %d)->>'state'`,
		request, key, remember.Milliseconds()))
}

// succeed is the call that ends the newest run.
func (c *caller) succeed(request string) string {
	number := c.value(`SELECT number FROM holdfast.holdfast_holders WHERE lock = 'billing'`)
	return fmt.Sprintf(`SELECT holdfast.holdfast_release(%s, 'billing', %s, 'succeeded')->>'state'`, request, number)
}

// A program that asked daily for a yearly key ran it again every 45 days.
func TestARefusalRenewsAKeyWithTheDefaultTime(t *testing.T) {
	const days, standard = 24 * time.Hour, jobtime.DefaultRemember
	for name, test := range map[string]struct {
		ofRun, ofRequest, age time.Duration
		daysLeft              string
	}{
		"after half":          {standard, standard, 23 * days, "45"},
		"before half":         {standard, standard, 22 * days, "23"},
		"another run's time":  {44 * days, standard, 30 * days, "14"},
		"another asked time":  {standard, 44 * days, 30 * days, "15"},
		"both have a 46 days": {46 * days, 46 * days, 30 * days, "16"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCaller(t)
			request, _ := c.ask("2027", test.ofRun)
			c.want("recorded", c.succeed(request))
			c.exec(fmt.Sprintf(`UPDATE holdfast.holdfast_outcome
SET ended = ended - interval '%[1]v h', forget = forget - interval '%[1]v h'`, test.age.Hours()))
			const end = `SELECT outcome || ended FROM holdfast.holdfast_outcome`
			ended := c.value(end)
			isDue := testutil.Must(c.Look(t.Context(), "billing", "2027"))(t).DueForRenewal
			if want := test.ofRun == standard && test.age > standard/2; isDue != want {
				t.Errorf("a look finds the key due for renewal: %t", isDue)
			}
			if _, state := c.ask("2027", test.ofRequest); state != "used" {
				t.Fatalf("the key is %s", state)
			}
			c.want(test.daysLeft, `SELECT round(extract(epoch FROM forget - now()) / 86400)::int FROM holdfast.holdfast_outcome`)
			c.want(ended, end)
		})
	}
}

// duringRewrite calls use while a table is rewritten in a way that empties it for all earlier snapshots.
func (c *caller) duringRewrite(table string, use func(pgruns.Store)) {
	other := pgruns.Store{DB: testutil.OpenDB(c.t, "pgx", c.dsn), Schema: c.Schema}
	table = "holdfast.holdfast_" + table
	rewrite := testutil.Must(other.DB.Begin())(c.t)
	defer rewrite.Rollback()
	testutil.Must(rewrite.Exec(`ALTER TABLE ` + table + ` ADD rewritten float DEFAULT random(); ALTER TABLE ` + table + ` DROP rewritten`))(c.t)
	done := make(chan struct{})
	go func() {
		defer close(done)
		use(other)
	}()
	c.awaitLockWait()
	testutil.Check(c.t, rewrite.Commit())
	<-done
}

// The STABLE functions saw an empty table, so a job lost its success and ran again.
func TestRunsOutlastTheRewriteOfATable(t *testing.T) {
	selects := func(t *testing.T, db *sql.DB, want, query string) {
		var got string
		if err := db.QueryRow(query).Scan(&got); err != nil || got != want {
			t.Errorf("%s: got %q (%v), want %q", query, got, err, want)
		}
	}
	for _, table := range []string{"request", "session", "outcome"} {
		t.Run(table, func(t *testing.T) {
			c := newCaller(t)
			request, _ := c.ask("monday", time.Hour)
			number := c.value(`SELECT number FROM holdfast.holdfast_holders`)
			for _, step := range [][2]string{
				{"recorded", `SELECT holdfast.holdfast_confirm('billing', ` + number + `, true)->>'state'`},
				{"running", `SELECT holdfast.holdfast_clear('billing', 'monday')->>'Outcome'`},
				{"used", `SELECT holdfast.holdfast_acquire('rival', 0, 1, 'billing', true, of_key => 'monday')->>'state'`},
				{"0", `SELECT holdfast.holdfast_dismiss('billing', '')`},
			} {
				c.duringRewrite(table, func(s pgruns.Store) { selects(t, s.DB, step[0], step[1]) })
			}
			c.duringRewrite(table, func(s pgruns.Store) {
				if look, err := s.Look(t.Context(), "billing", "monday"); err != nil || look.Run == nil || look.Run.Outcome != "running" {
					t.Errorf("a look finds %+v (%v)", look.Run, err)
				}
			})
			c.duringRewrite(table, func(s pgruns.Store) {
				var status struct{ Recent []struct{ Running bool } }
				err := s.Query(t.Context(), &status, `SELECT @.holdfast_read_job('billing', 1)`)
				if err != nil || len(status.Recent) != 1 || !status.Recent[0].Running {
					t.Errorf("the job's status is %+v (%v)", status, err)
				}
			})
			release := c.succeed(request)
			c.duringRewrite(table, func(s pgruns.Store) { selects(t, s.DB, "recorded", release) })
			c.want("succeeded", `SELECT outcome FROM holdfast.holdfast_outcome`)
		})
	}
}

// The planner expected one run for each lock, and so searched a key among all runs of its lock.
func TestARunReadsFewRowsBesideManyLocks(t *testing.T) {
	for _, size := range []int{1000, 3000, 10_000, 30_000, 100_000} {
		for state, prepare := range tableStates {
			t.Run(fmt.Sprint(state, " with ", size), func(t *testing.T) {
				c := newCaller(t)
				c.exec(`INSERT INTO holdfast.holdfast_outcome
SELECT CASE WHEN i % 11 = 0 THEN 'billing' ELSE 'order/' || i END, 'key' || i, 1, i, 'succeeded', '', '', '', '1 h', now(), now(), now() + '1 h'
FROM generate_series(1, ` + strconv.Itoa(size) + `) AS i`)
				c.exec(prepare)
				runs := 0
				run := func() error {
					runs++
					request, _ := c.ask(fmt.Sprint("new", runs), time.Hour)
					c.want("recorded", c.succeed(request))
					return nil
				}
				duplicate := func() error {
					c.ask("new1", time.Hour)
					return nil
				}
				// A connection changes to its cached plans after five calls.
				for _, step := range append(slices.Repeat([]func() error{run}, 8), duplicate) {
					reads := testutil.Must(pgtest.ReadsPerCall(t.Context(), c.DB, 1, step))(t)
					if reads.Rows == 0 || reads.Rows > 100 {
						t.Errorf("run %d or its duplicate read %v rows", runs, reads.Rows)
					}
				}
			})
		}
	}
}
