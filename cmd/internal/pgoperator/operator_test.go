//go:build integration

package pgoperator_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast"
	"holdfast/cmd/internal/foreign"
	"holdfast/cmd/internal/pgoperator"
	"holdfast/engine/cluster"
	"holdfast/engine/pglock"
	"holdfast/internal/client/locker"
	"holdfast/internal/driver"
	"holdfast/internal/engine/pgruns"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

func TestMain(m *testing.M) { os.Exit(pgtest.Main(m)) }

// A database is seen by its owner. A role without any rights has the same name.
type database struct {
	pgoperator.Client
	t    testing.TB
	name string
}

func emptyDatabase(t testing.TB) *database {
	d := &database{t: t}
	d.Store = pgruns.Store{DB: testutil.OpenDB(t, "pgx", pgtest.Shared(t).Database(t)), Schema: pglock.DefaultSchema}
	testutil.Check(t, d.Store.DB.QueryRow(`SELECT current_database()`).Scan(&d.name))
	d.exec(`CREATE ROLE {name} LOGIN`)
	return d
}

// newDatabase has the engine, whose grants get the numbers 1, 2 and so on.
func newDatabase(t testing.TB) *database {
	d := emptyDatabase(t)
	testutil.Check(t, d.Store.Install(t.Context()))
	d.reset()
	return d
}

// reset empties the engine, and lets its numbers begin at 1.
func (d *database) reset() {
	d.exec(`DELETE FROM @.holdfast_epoch; DELETE FROM @.holdfast_session; DELETE FROM @.holdfast_lane;
DELETE FROM @.holdfast_request; DELETE FROM @.holdfast_outcome; DELETE FROM @.holdfast_schedule;
DELETE FROM @.holdfast_ending;
INSERT INTO @.holdfast_epoch VALUES (md5(''), now(), left(md5(''), 16), 0, 0, @.holdfast_home());
SELECT setval('@.holdfast_token', 1, false)`)
}

func (d *database) exec(statements string, args ...any) sql.Result {
	d.t.Helper()
	return testutil.Must(d.Store.DB.Exec(pgruns.InSchema(strings.ReplaceAll(statements, "{name}", d.name), d.Store.Schema), args...))(d.t)
}

func (d *database) address(role, parameters string) string {
	return fmt.Sprintf("postgres://%s@127.0.0.1:%d/%s?%s", role, pgtest.Shared(d.t).Port(), d.name, parameters)
}

// open connects as the command line does.
func (d *database) open(role, parameters string) *foreign.Line {
	system := testutil.Must(foreign.Parse(d.address(role, parameters), nil))(d.t)
	line := testutil.Must(system.Open(d.t.Context(), &holdfast.Options{TTL: time.Hour, OpenTimeout: testwait.Timeout, KeepaliveInterval: 200 * time.Millisecond}))(d.t)
	d.t.Cleanup(func() { _ = lockertest.Close(line) })
	return line
}

func (d *database) acquire(line *foreign.Line, key string) *holdfast.Grant {
	d.t.Helper()
	return testutil.Must(line.Fenced.Acquire(d.t.Context(), "job", pglock.OnceFor(key, nil), locker.ReportsOutcome))(d.t)
}

func (d *database) jobs() (jobs []*cluster.Job) {
	d.t.Helper()
	for j, err := range d.Jobs(d.t.Context(), cluster.JobFilter{}) {
		testutil.Check(d.t, err)
		jobs = append(jobs, j)
	}
	return jobs
}

// insertRuns gives each of some jobs a run for those of the last n minutes for which outcome, an
// expression in the minutes ago, is not null.
func (d *database) insertRuns(jobs, n int, schedule, outcome string) {
	if schedule != "" {
		d.exec(`SELECT @.holdfast_declare('job ' || j, '* * * * *', 'UTC', 0, 0, '', true, false)
FROM generate_series(1, $1::int) AS j`, jobs)
		d.exec(`UPDATE @.holdfast_schedule SET declared = now() - $1::int * interval '1 min'`, n)
	}
	d.exec(`SELECT count(@.holdfast_record(ROW('job ' || j, to_char(due AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'),
	1, $1 - ago, outcome, '', '', $2::text, '9 days', due, due, due + '9 days', NULL, NULL, NULL, NULL, outcome <> 'succeeded')))
FROM (
	SELECT * FROM generate_series($1::int - 1, 0, -1) AS ago, generate_series(1, $3::int) AS j,
		LATERAL (SELECT date_trunc('minute', now()) - ago * interval '1 min' AS due, `+outcome+` AS outcome) AS r
	WHERE outcome IS NOT NULL
	ORDER BY ago DESC) AS runs`, n, schedule, jobs)
	d.exec(`SELECT setval('@.holdfast_token', $1::int)`, n)
}

func wantUnsupported(t *testing.T, err error, text string) {
	t.Helper()
	if driver.KindOf(err) != driver.Unsupported || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want a refusal with %q", err, text)
	}
}

const minutely = "TZ=UTC * * * * *"

func TestHealthFromRuns(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ schedule, absent, want string }{
		{minutely, "false", "declared true, overdue false, missed false"},
		{minutely, "ago = 3", "declared true, overdue false, missed true"},
		{minutely, "ago < 30", "declared true, overdue true, missed false"},
		{"", "ago < 30", "declared false, overdue true, missed false"},
	} {
		d := newDatabase(t)
		d.insertRuns(1, 100, c.schedule, "CASE WHEN ago = 50 THEN 'failed' WHEN NOT "+c.absent+" THEN 'succeeded' END")
		j := d.jobs()[0]
		if got := fmt.Sprintf("declared %v, overdue %v, missed %v", j.Schedule != nil, j.Overdue, !j.Missed.IsZero()); got != c.want || (j.FailedKeyCount == 1) != (c.schedule == "") {
			t.Errorf("%+v: got %s, and %d failed keys", c, got, j.FailedKeyCount)
		}
		d.exec(`DELETE FROM @.holdfast_outcome`)
		if j.Schedule != nil && d.jobs()[0].Overdue != j.Overdue {
			t.Errorf("%+v: forgetting the runs has changed whether it is overdue", c)
		}
	}
}

func TestListHasSeveralPages(t *testing.T) {
	t.Parallel()
	d := newDatabase(t)
	d.insertRuns(510, 1, "", "'failed'")
	if n := len(d.jobs()); n != 510 {
		t.Errorf("got %d jobs", n)
	}
}

func TestReadsCreateNothingInAnUnusedDatabase(t *testing.T) {
	t.Parallel()
	d := emptyDatabase(t)
	look := testutil.Must(d.Store.Look(t.Context(), "job", "k"))(t)
	if len(d.jobs()) > 0 || look.Run != nil || testutil.Must(d.Store.Presence(t.Context()))(t) != pgruns.Nothing {
		t.Error("the database is not empty")
	}
}

func TestRevocationSparesTheSession(t *testing.T) {
	t.Parallel()
	d, ctx := newDatabase(t), t.Context()
	line := d.open("postgres", "")
	other := testutil.Must(line.Fenced.Acquire(ctx, "other"))(t)
	limit := driver.Terms{MaxHold: time.Hour, Run: &driver.RunRequest{Key: "k"}}
	g := testutil.Must(line.Fenced.Acquire(ctx, "job", locker.WithTerms(limit), locker.ReportsOutcome))(t)
	d.exec(`UPDATE @.holdfast_request SET revoke_at = revoke_at - interval '1 h'`)
	testwait.Until(t, "the loss", func() bool { return g.Cause() != nil })
	next := d.open("postgres", "").Fenced
	if _, err := next.TryAcquire(ctx, "job"); !errors.Is(err, holdfast.ErrBusy) {
		t.Fatalf("got %v while the holder may be stopping", err)
	}
	testwait.Until(t, "the end of a grant that is never released", func() bool {
		d.exec(`UPDATE @.holdfast_request SET told = told - interval '1 h'`)
		return !d.jobs()[0].Running
	})
	testutil.Must(next.TryAcquire(ctx, "job"))(t)
	if _, err := next.TryAcquire(ctx, "other"); other.Cause() != nil || !errors.Is(err, holdfast.ErrBusy) {
		t.Errorf("the other lock: %v, %v", other.Cause(), err)
	}
	if r := d.jobs()[0].LastRun; r.Outcome != cluster.RunLost || r.Cause != "max-hold" {
		t.Errorf("got %+v", r)
	}
}

func TestRoleWithoutRightsLearnsItsRemedy(t *testing.T) {
	t.Parallel()
	d, ctx := newDatabase(t), t.Context()
	testutil.Check(t, d.Store.Upgrade(ctx, pgruns.UpgradeOptions{ReadRoles: []string{d.name}}))
	testutil.Check(t, d.acquire(d.open("postgres", ""), "a").Release(ctx, holdfast.Failed()))
	app := pgoperator.Client{Store: pgruns.Store{DB: testutil.OpenDB(t, "pgx", d.address(d.name, "")), Schema: d.Store.Schema}}
	testutil.Must(app.Get(ctx, "job", cluster.GetOptions{}))(t)
	remedy := "holdfast engine install --job-role " + d.name
	wantUnsupported(t, app.RetireJob(ctx, "job", ""), remedy)
	_, err := app.ClearRun(ctx, "job", "a", "")
	wantUnsupported(t, err, remedy)

	testutil.Check(t, d.Store.Upgrade(ctx, pgruns.UpgradeOptions{JobRoles: []string{d.name}}))
	testutil.Check(t, app.RetireJob(ctx, "job", ""))
}

// dropTable leaves the engine as an interrupted restore can.
const dropTable = `DROP TABLE @.holdfast_schedule CASCADE`

func TestRepairStopsNoReplica(t *testing.T) {
	t.Parallel()
	d := newDatabase(t)
	d.exec(dropTable + `; CREATE PUBLICATION everything FOR ALL TABLES`)
	wantUnsupported(t, d.RetireJob(t.Context(), "job", ""), `publication "everything"`)
	testutil.Check(t, d.acquire(d.open("postgres", "holdfast.publish=on"), "b").Release(t.Context()))
	testutil.Check(t, d.RetireJob(t.Context(), "job", ""))
}

// A read installs nothing, and must not report a damaged engine as one without jobs.
func TestOnlyAChangeRepairsTheEngine(t *testing.T) {
	t.Parallel()
	d, ctx := newDatabase(t), t.Context()
	testutil.Check(t, d.acquire(d.open("postgres", ""), "first").Release(ctx))
	d.exec(dropTable)
	var err error
	for _, err = range d.Jobs(ctx, cluster.JobFilter{}) {
	}
	if err == nil || !strings.Contains(err.Error(), "holdfast engine install") {
		t.Errorf("the list of jobs has ended with %v", err)
	}
	testutil.Check(t, d.RetireJob(ctx, "job", ""))
	if jobs := d.jobs(); len(jobs) != 1 || !jobs[0].Retired {
		t.Errorf("got %+v", jobs)
	}
}

// The run of a dead holder was always lost "0s ago".
func TestLossHasTheTimeOfTheLease(t *testing.T) {
	t.Parallel()
	d := newDatabase(t)
	d.exec(`SELECT @.holdfast_open(7, 's', 1000000, 'c', '', ''); SELECT @.holdfast_acquire('s', 0, 1, 'job', false, of_key => 'k', will_confirm => false)`)
	for _, step := range []string{
		`UPDATE @.holdfast_request SET since = now() - interval '2 h', started = now() - interval '2 h'; UPDATE @.holdfast_session SET heard = now() - ttl - interval '1 h'`,
		`SELECT @.holdfast_open(7, 'reaper', 1000, 'c', '', '')`,
		`SELECT @.holdfast_enter('job')`,
	} {
		d.exec(step)
		for _, r := range []cluster.Run{d.jobs()[0].FailedKeys[0], testutil.Must(d.Store.Newest(t.Context(), "job", 1))(t)[0]} {
			if r.Outcome != cluster.RunLost || r.Cause != "expired" || r.EndedAgo.Round(time.Hour) != time.Hour {
				t.Errorf("after %s: %+v", step, r)
			}
		}
	}
}

func TestLook(t *testing.T) {
	t.Parallel()
	d, ctx := newDatabase(t), t.Context()
	for _, parameters := range []string{"schema=staging", "currentSchema=staging,public", "search_path=staging", "options=-csearch_path%3Dstaging"} {
		var session driver.RunSession
		request := &driver.RunRequest{Key: parameters, TakeOver: func(s driver.RunSession) { session = s }}
		g := testutil.Must(d.open("postgres", parameters).Fenced.Acquire(ctx, "job", locker.WithTerms(driver.Terms{Run: request}), locker.ReportsOutcome))(t)
		for _, confirmed := range []bool{false, true} {
			l := testutil.Must(d.Store.Look(ctx, "job", parameters))(t)
			if l.Run.Outcome != cluster.RunRunning || l.Confirmed != confirmed || l.Schemas != (pgruns.Schemas{Run: "staging", Own: "public"}) {
				t.Errorf("%s: got %+v", parameters, l)
			}
			testutil.Check(t, session.ConfirmRun(ctx, g.Token()))
		}
		testutil.Check(t, g.Release(ctx))
	}
}

// A holder that had waited kept a second connection, on which it had listened.
func TestHolderKeepsOneConnection(t *testing.T) {
	t.Parallel()
	d := newDatabase(t)
	connections := func(query string) int64 {
		return testutil.Must(d.exec(`SELECT FROM pg_stat_activity WHERE application_name = '{name}' AND query LIKE $1`, query).RowsAffected())(t)
	}
	first, line := d.acquire(d.open("postgres", ""), "a"), d.open("postgres", "application_name="+d.name)
	granted := make(chan *holdfast.Grant, 1)
	go func() {
		g, _ := line.Fenced.Acquire(t.Context(), "job")
		granted <- g
	}()
	testwait.Until(t, "the waiter", func() bool { return testutil.Must(d.Get(t.Context(), "job", cluster.GetOptions{}))(t).Waiters == 1 })
	testutil.Check(t, first.Release(t.Context()))
	testwait.Until(t, "one connection", func() bool { return len(granted) == 1 && connections("%") == 1 })
	testutil.Check(t, (<-granted).Release(t.Context()))
}

// A database whose default was repeatable read was refused.
func TestAdministratorsSettings(t *testing.T) {
	t.Parallel()
	for _, settings := range []string{
		`default_transaction_isolation = 'repeatable read'; search_path = ''; DateStyle = 'SQL, DMY'; TimeZone = 'Asia/Kathmandu'; IntervalStyle = sql_standard`,
		`default_transaction_isolation = serializable; standard_conforming_strings = off; row_security = off; extra_float_digits = -3; client_min_messages = debug1`,
	} {
		d := emptyDatabase(t)
		for setting := range strings.SplitSeq(settings, ";") {
			d.exec(`ALTER DATABASE {name} SET ` + setting)
		}
		var hosts sync.WaitGroup
		ran := make(chan int, 100)
		for range 3 {
			line := d.open("postgres", "")
			d.Store = *line.Runs
			hosts.Go(func() {
				for key := range 5 {
					err := line.Fenced.Run(t.Context(), "job", func(context.Context, *holdfast.Grant) error { ran <- key; return nil }, pglock.OnceFor(fmt.Sprint(key), nil))
					if err != nil && pglock.RunOf(err) == nil {
						t.Error(err)
					}
				}
			})
		}
		hosts.Wait()
		j, _, err := d.SetJob(t.Context(), "job", cluster.Schedule{Every: time.Hour}, "")
		if err != nil || len(ran) != 5 || time.Until(j.Deadline).Round(time.Hour) != time.Hour {
			t.Errorf("%s: %d runs, %+v, %v", settings, len(ran), j, err)
		}
	}
}

// BenchmarkJobList lists 200 jobs with so many runs each, of which one in fifty has failed. Those
// failures still count for a job without a schedule.
func BenchmarkJobList(b *testing.B) {
	for _, kind := range []struct{ name, schedule string }{{"scheduled", minutely}, {"keyed", ""}} {
		for _, n := range []int{300, 3000} {
			b.Run(fmt.Sprint(kind.name, "/", n), func(b *testing.B) {
				d := newDatabase(b)
				d.insertRuns(200, n, kind.schedule, "CASE WHEN ago % 50 = 1 THEN 'failed' ELSE 'succeeded' END")
				for b.Loop() {
					if listed := len(d.jobs()); listed != 200 {
						b.Fatalf("got %d jobs", listed)
					}
				}
			})
		}
	}
}

// A scheduled run warns of any other kind of error, and cron would mail that each time.
func TestEventTriggerForbidsTheInstall(t *testing.T) {
	t.Parallel()
	d := emptyDatabase(t)
	d.exec(`CREATE FUNCTION forbid() RETURNS event_trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'only migrations may do that'; END$$;
CREATE EVENT TRIGGER forbid ON ddl_command_start EXECUTE FUNCTION forbid()`)
	wantUnsupported(t, d.Store.Require(t.Context()), "only migrations may do that")
}
