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
		starting = `SELECT @.holdfast_acquire('s', 0, 1, 'job', false, of_key => 'k')`
		running  = `SELECT @.holdfast_acquire('s', 0, 1, 'job', false, of_key => 'k', will_confirm => false)`
		noStart  = `SELECT @.holdfast_start_failed('job', 'k', '', '', '', 86400000)`
		confirm  = `SELECT @.holdfast_confirm('job', 1, true)`
		maxHold  = `UPDATE @.holdfast_request SET revoke_at = now() - interval '2 h'`
		expire   = `UPDATE @.holdfast_request SET since = now() - interval '2 days', started = now() - interval '2 days';
UPDATE @.holdfast_outcome SET ended = ended - interval '2 h';
UPDATE @.holdfast_session SET heard = now() - ttl - interval '1 h'`
		cleanUp = `SELECT @.holdfast_open(7, 'sweeper', 1000, '', '', '')`
	)
	d := newDatabase(t)
	for _, c := range []struct {
		name, want string
		steps      []string
	}{
		{"a start ends a failure to start", "", []string{noStart, starting, confirm}},
		{"a repeated confirmation does not", "not-started  0s", []string{starting, confirm, noStart, confirm}},
		{"a retired job has no failure to start", "", []string{starting, `SELECT @.holdfast_retire('job')`, expire}},
		{"a revocation stays the cause", "lost max-hold 1h0m0s", []string{running, maxHold, expire}},
		{"also when its row is gone", "lost max-hold 1h0m0s", []string{running, maxHold, expire, cleanUp}},
		{"a failure to start has the time of the death", "not-started  1h0m0s", []string{starting, expire}},
		{"clearing a lost run brings no failure back", "", []string{starting, confirm, noStart, expire, `SELECT @.holdfast_clear('job', 'k')`}},
		{"an earlier success dismisses nothing under a new rule", "not-started  0s", []string{
			strings.Replace(running, "'k'", "'earlier'", 1), `SELECT @.holdfast_release('s', 0, 1, 'job', 1, 'succeeded')`, noStart,
			`SELECT @.holdfast_declare('job', '', '', 3600000, 0, 'until-success', true, true)`,
		}},
		{"a loss replaces a failure to start", "lost expired 1h0m0s", []string{noStart, running, expire}},
	} {
		d.reset()
		d.exec(`SELECT @.holdfast_open(7, 's', 1000000, 'c', '', '')`)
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
	d := newDatabase(t)
	d.insertRuns(1, 100, "", "CASE WHEN ago = 99 THEN 'succeeded' END")
	d.exec(`UPDATE @.holdfast_outcome SET forget = now()`)
	testutil.Must(d.EnsureJob(t.Context(), "job 1", cluster.Schedule{Every: time.Hour}, ""))(t)
	if j := d.jobs()[0]; j.Overdue || !j.Succeeded.IsZero() {
		t.Errorf("got %+v", j)
	}
}
