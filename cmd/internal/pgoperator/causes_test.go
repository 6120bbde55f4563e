//go:build integration

package pgoperator_test

import (
	"testing"

	"holdfast/engine/cluster"
	"holdfast/internal/testkit/testutil"
)

// runningJob returns a database in which the session "s" runs "job", and sends no keepalives.
func runningJob(t *testing.T) *database {
	d := newDatabase(t)
	d.exec(`SELECT @.holdfast_open(7, 's', 3600000, 'c', 'me', 'here')`)
	d.exec(`SELECT @.holdfast_acquire('s', 0, 1, 'job', false, of_key => 'k', will_confirm => false)`)
	return d
}

func TestAReleaseWithoutAnOutcomeKeepsTheCauseOfALoss(t *testing.T) {
	t.Parallel()
	d := runningJob(t)
	d.exec(`UPDATE @.holdfast_request SET revoke_at = now()`)
	for range 2 {
		var answer struct{ Cause string }
		testutil.Check(t, d.Store.Query(t.Context(), &answer, `SELECT @.holdfast_release('s', 0, 1, 'job', 1)`))
		if r := d.jobs()[0].LastRun; r.Outcome != cluster.RunLost || r.Cause != "max-hold" || answer.Cause != r.Cause {
			t.Errorf("got %+v and %+v, want a run lost to its maximum hold", r, answer)
		}
	}
}

func TestHolderLearnsWhoEndedItsGrant(t *testing.T) {
	t.Parallel()
	d := runningJob(t)
	d.exec(`SELECT @.holdfast_revoke('job', 1, 'on-call', true)`)
	var pulse struct {
		Revoked map[string]struct{ Cause, By string }
	}
	testutil.Check(t, d.Store.Query(t.Context(), &pulse, `SELECT @.holdfast_keepalive('s')`))
	if r := pulse.Revoked["0.1"]; r.Cause != "operator" || r.By != "on-call" {
		t.Errorf("got %+v, want the operator's revocation", pulse)
	}
}
