//go:build integration

package pgoperator_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"holdfast/engine/cluster"
	"holdfast/internal/testkit/testutil"
)

// The reports differed from the server's, mostly while no call had recorded a holder's death.
func TestReportsOfUnfinishedRuns(t *testing.T) {
	t.Parallel()
	const (
		starting = `SELECT @.holdfast_run_acquire('s', 0, 1, 'job', false, 'k', false, false, true, 86400000, '')`
		running  = `SELECT @.holdfast_run_acquire('s', 0, 1, 'job', false, 'k', false, false, false, 86400000, '')`
		noStart  = `SELECT @.holdfast_job_start_failed('job', 'k', '', '', '', '1 day')`
		confirm  = `SELECT @.holdfast_run_confirm('job', 1, true)`
		maxHold  = `SELECT @.holdfast_job_limit_hold('job', 1, 1); UPDATE @.holdfast_job_revocation SET due = now() - interval '2 h'`
		expire   = `UPDATE @.holdfast_run SET started = now() - interval '2 days'; UPDATE @.holdfast_lock_session SET heard = now() - ttl - interval '1 h'`
		cleanUp  = `SELECT @.holdfast_lock_reap('{s}'); SELECT @.holdfast_job_mark('other', 1, now(), 'operator', '')`
	)
	d := olderDatabase(t)
	testutil.Check(t, d.Store.RequireJobs(t.Context(), true))
	for _, c := range []struct {
		name, want string
		steps      []string
	}{
		{"a start ends a failure to start", "", []string{noStart, starting, confirm}},
		{"a repeated confirmation does not", "not-started  0s", []string{starting, confirm, noStart, confirm}},
		{"a retired job has no failure to start", "", []string{starting, `SELECT @.holdfast_job_retire('job')`, expire}},
		{"a revocation stays the cause", "lost max-hold 1h0m0s", []string{running, maxHold, expire}},
		{"also when its row is gone", "lost max-hold 1h0m0s", []string{running, maxHold, expire, cleanUp}},
		{"a failure to start has the time of the death", "not-started  1h0m0s", []string{starting, expire}},
		{"clearing a lost run brings no failure back", "", []string{starting, confirm, noStart, expire, `SELECT @.holdfast_run_clear('job', 'k')`}},
		{"an earlier success dismisses nothing under a new rule", "not-started  0s", []string{
			strings.Replace(running, "'k'", "'earlier'", 1), `SELECT @.holdfast_run_release('s', 0, 1, 'job', 1, false, '', '')`, noStart,
			`SELECT @.holdfast_job_declare('job', '', '', 3600000, 0, 'until-success', true, now()); SELECT @.holdfast_job_follow('job')`,
		}},
		{"a loss replaces a failure to start", "lost expired 1h0m0s", []string{noStart, running, expire}},
	} {
		d.exec(`TRUNCATE @.holdfast_lock, @.holdfast_lock_session, @.holdfast_lock_request, @.holdfast_run,
	@.holdfast_job, @.holdfast_job_note, @.holdfast_job_unstarted, @.holdfast_job_revocation;
UPDATE @.holdfast_lock_domain SET base = 0, home = @.holdfast_lock_home(); -- so that the first grant is 1
SELECT @.holdfast_lock_open('s', 1000000, 'c', '', '')`)
		d.exec(strings.Join(c.steps, ";"))
		got := ""
		for _, j := range d.jobs() {
			if r := j.LastRun; r != nil {
				got = fmt.Sprintf("%s %s %v", r.Outcome, r.Cause, r.EndedAgo.Round(time.Hour))
			}
			if (j.FailedKeyCount == 1) != (c.want != "") {
				t.Errorf("%s: %d keys have failed", c.name, j.FailedKeyCount)
			}
		}
		if got != c.want {
			t.Errorf("%s: the last run is %q, want %q", c.name, got, c.want)
		}
	}
}

// A success that was forgotten, but not deleted yet, made a new declaration overdue at once.
func TestForgottenSuccessDoesNotCount(t *testing.T) {
	t.Parallel()
	d := olderDatabase(t)
	d.insertRuns(1, 100, "", "CASE WHEN ago = 99 THEN 'succeeded' END")
	d.exec(`UPDATE @.holdfast_run SET forget = now()`)
	testutil.Must(d.EnsureJob(t.Context(), "job 1", cluster.Schedule{Every: time.Hour}, ""))(t)
	for _, step := range []string{`SELECT`, `SELECT @.holdfast_job_follow('job 1')`} {
		d.exec(step)
		if j := d.jobs()[0]; j.Overdue || !j.Succeeded.IsZero() {
			t.Errorf("after %s: %+v", step, j)
		}
	}
}
