//go:build integration

package pgoperator_test

import (
	"slices"
	"testing"

	"holdfast/engine/cluster"
	"holdfast/internal/testkit/testutil"
)

// slowLocks adds three locks. A statement that describes two of them fails as if its time were up.
const slowLocks = `
INSERT INTO @.holdfast_outcome
SELECT 'job' || i, 'k', 1, 1, 'succeeded', '', '', '', '9 days', now(), now(), now() + '9 days'
FROM generate_series(1, 3) AS i;
ALTER FUNCTION @.holdfast_read_lock RENAME TO original_read;
CREATE FUNCTION @.holdfast_read_lock(of_lock text) RETURNS json LANGUAGE plpgsql AS $$
BEGIN
	IF current_setting('test.described', true) NOT IN ('', of_lock) THEN
		RAISE query_canceled;
	END IF;
	PERFORM set_config('test.described', of_lock, true);
	RETURN @.original_read(of_lock);
END $$`

func TestListSurvivesAPageThatTimesOut(t *testing.T) {
	t.Parallel()
	d := newDatabase(t)
	d.exec(slowLocks)
	var names []string
	for l, err := range d.List(t.Context(), "", cluster.ListOptions{}) {
		testutil.Check(t, err)
		names = append(names, l.Name)
	}
	if !slices.Equal(names, []string{"job1", "job2", "job3"}) {
		t.Errorf("listed %v", names)
	}
}
