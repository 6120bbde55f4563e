//go:build integration

package pgoperator_test

import (
	"slices"
	"testing"
	"time"

	"holdfast/engine/cluster"
	"holdfast/internal/testkit/testutil"
)

// Get counted the waiters, but did not say who they were.
func TestGetNamesLiveWaitersInOrder(t *testing.T) {
	t.Parallel()
	d := newDatabase(t)
	for _, id := range []string{"holder", "z", "dead", "a", "m"} {
		d.exec(`SELECT @.holdfast_open(7, $1, 3600000, 'c', 'label ' || $1, 'host ' || $1)`, id)
		d.exec(`SELECT @.holdfast_acquire($1, 0, 1, 'job', false)`, id)
	}
	d.exec(`UPDATE @.holdfast_session SET heard = now() - 2 * ttl WHERE id = 'dead'`)
	d.exec(`UPDATE @.holdfast_request SET since = now() - interval '1 h'`)
	l := testutil.Must(d.Get(t.Context(), "job", cluster.GetOptions{QueueLimit: 2}))(t)
	for i := range l.Queue {
		l.Queue[i].Waited = l.Queue[i].Waited.Round(time.Hour)
	}
	want := []cluster.Waiter{
		{Label: "label z", Host: "host z", Place: 1, Waited: time.Hour, Kind: cluster.KindPlain},
		{Label: "label a", Host: "host a", Place: 2, Waited: time.Hour, Kind: cluster.KindPlain},
	}
	if l.Waiters != 3 || !slices.Equal(l.Queue, want) {
		t.Errorf("%d waiters, of which the first are %+v", l.Waiters, l.Queue)
	}
}
