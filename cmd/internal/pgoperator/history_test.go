//go:build integration

package pgoperator_test

import (
	"fmt"
	"testing"
	"time"

	"holdfast/internal/testkit/testutil"
)

// Past holders were only in the database's log.
func TestHistoryHasLossesAndLongHolds(t *testing.T) {
	t.Parallel()
	d := runningJob(t)
	d.exec(`SELECT @.holdfast_revoke('job', 1, 'ann', true);
SELECT @.holdfast_acquire('s', 0, 2, 'job', false), @.holdfast_release('s', 0, 2, 'job');
SELECT @.holdfast_acquire('s', 0, 3, 'job', false);
UPDATE @.holdfast_request SET since = since - interval '1 h';
SELECT @.holdfast_release('s', 0, 3, 'job');
SELECT @.holdfast_acquire('s', 0, 4, 'job', false), @.holdfast_acquire('s', 0, 5, 'other', false);
UPDATE @.holdfast_session SET heard = now() - 2 * ttl`)

	h := testutil.Must(d.History(t.Context(), "job"))(t)
	var got []string
	for _, g := range h.Notable {
		got = append(got, fmt.Sprintf("%d %s %s%s %v %t", g.Token.Number, g.Cause, g.By, g.OnceFor, g.Held.Round(time.Hour), g.Failed))
	}
	if want := "[5 expired  0s false 4 released  1h0m0s false 1 operator annk 0s true]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
	if h.LossesSince.IsZero() || h.Notable[0].Label != "me" || h.Notable[0].Host != "here" {
		t.Errorf("got %+v", h)
	}
}
