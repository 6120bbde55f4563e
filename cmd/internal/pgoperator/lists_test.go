//go:build integration

package pgoperator_test

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"testing"

	"holdfast/engine/cluster"
	"holdfast/internal/state/jobhealth"
	"holdfast/internal/testkit/testutil"
)

// variedOrders gives most of 620 locks up to four keys with up to two attempts. Some runs are forgotten,
// dismissed or unfinished, and some locks are declared, retired or have a failure to start.
const variedOrders = `
SELECT setseed(0.5);
INSERT INTO @.holdfast_outcome
SELECT 'order/' || i, 'k' || k, attempt, 2 * k + attempt,
	CASE WHEN attempt < attempts THEN 'failed' WHEN random() < 0.7 THEN 'succeeded' WHEN random() < 0.5 THEN 'failed' ELSE 'lost' END,
	'', '', '', '9 days', began, began + '1 s', CASE WHEN (i + k) % 11 = 0 THEN now() ELSE now() + '9 days' END
FROM generate_series(1000, 1599) AS i, generate_series(0, i % 4) AS k,
	LATERAL (SELECT 1 + ((i + k) % 7 = 0)::int AS attempts) AS a, generate_series(1, attempts) AS attempt,
	LATERAL (SELECT now() - (i % 3) * interval '1 day' + (2 * k + attempt - 9) * interval '1 h' AS began) AS b;
UPDATE @.holdfast_outcome AS run
SET cause = CASE WHEN outcome = 'lost' THEN 'expired' END,
	is_failing = outcome <> 'succeeded' AND random() < 0.8
		AND NOT EXISTS (SELECT FROM @.holdfast_outcome WHERE (lock, key) = (run.lock, run.key) AND attempt > run.attempt);
CREATE TABLE orders AS SELECT i, 'order/' || i AS name FROM generate_series(1000, 1619) AS i;
SELECT setval('@.holdfast_token', 100);
SELECT @.holdfast_declare(name, '', '', 36000000, 0, '', false, false) FROM orders WHERE random() < 0.05;
SELECT @.holdfast_retire(name) FROM orders WHERE random() < 0.05;
SELECT @.holdfast_start_failed(name, 'k0', '', '', '', 86400000) FROM orders WHERE random() < 0.05;
SELECT @.holdfast_open(7, id, 3600000, 'c', '', '') FROM unnest('{0,1}'::text[]) AS id;
SELECT @.holdfast_acquire((i % 2)::text, i, 1, name, false, of_key => 'open', will_confirm => i % 3 = 0)
FROM orders WHERE random() < 0.1;
UPDATE @.holdfast_session SET heard = now() - 2 * ttl WHERE id = '0'`

var ages = regexp.MustCompile(`"(\w+Ago|ForgetIn|Held|LastHeard|TTLLeft)":\d+`)

// withoutAges describes a value without the fields that change between two reads.
func withoutAges(t *testing.T, value any) string {
	return ages.ReplaceAllString(string(testutil.Must(json.Marshal(value))(t)), "")
}

// A list finds its names in three tables, and leaves out the locks that cannot match its filter.
func TestListsAgreeWithSingleReads(t *testing.T) {
	t.Parallel()
	d, ctx := newDatabase(t), t.Context()
	d.exec(variedOrders)
	want := map[cluster.JobFilter][]string{}
	for i := 1000; i < 1620; i++ {
		for j, err := range d.Jobs(ctx, cluster.JobFilter{Name: fmt.Sprint("order/", i)}) {
			testutil.Check(t, err)
			j.FailedKeys = j.FailedKeys[:min(len(j.FailedKeys), jobhealth.FailuresListed)]
			unhealthy := j.Overdue || j.FailedKeyCount > 0
			for f, matches := range map[cluster.JobFilter]bool{
				{}: true, {Unhealthy: true}: unhealthy, {Declared: true}: j.Schedule != nil,
				{Prefix: "order/12"}: i/100 == 12, {Prefix: "order/12", Declared: true}: i/100 == 12 && j.Schedule != nil,
			} {
				if matches {
					want[f] = append(want[f], withoutAges(t, j))
				}
			}
		}
	}
	for f, jobs := range want {
		listed := 0
		for j, err := range d.Jobs(ctx, f) {
			testutil.Check(t, err)
			if got := withoutAges(t, j); slices.Index(jobs, got) != listed {
				t.Fatalf("%+v: got\n%s, want\n%s", f, got, jobs[min(listed, len(jobs)-1)])
			}
			listed++
		}
		if listed != len(jobs) {
			t.Errorf("%+v: %d jobs, want %d", f, listed, len(jobs))
		}
	}

	listed := 0
	for l, err := range d.List(ctx, "", cluster.ListOptions{}) {
		testutil.Check(t, err)
		if listed++; listed%10 != 0 || len(l.Runs) == 0 {
			continue
		}
		single := testutil.Must(d.Get(ctx, l.Name, cluster.GetOptions{}))(t)
		single.Runs = single.Runs[:1]
		if withoutAges(t, l) != withoutAges(t, single) {
			t.Errorf("listed as %+v, but read as %+v", l, single)
		}
	}
	if listed <= 500 || len(want) != 5 {
		t.Errorf("only %d locks and %d filters were compared", listed, len(want))
	}
}

// A job's status has only its newest runs, but all its failures.
func TestListFindsAFailureBehindManySuccesses(t *testing.T) {
	t.Parallel()
	d := newDatabase(t)
	d.insertRuns(1, 100, "", "CASE WHEN ago = 99 THEN 'failed' ELSE 'succeeded' END")
	if j := d.jobs()[0]; j.FailedKeyCount != 1 {
		t.Errorf("got %d failed keys, want 1", j.FailedKeyCount)
	}
}
