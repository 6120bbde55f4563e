//go:build integration

package pgoperator_test

import (
	"testing"
	"testing/synctest"

	"holdfast/cmd/internal/pgoperator"
	"holdfast/internal/testkit/testutil"
)

// If healthy jobs filled the first search, a restart of the console would resolve the alert of a stopped job.
func TestTheFirstSurveyFindsAStoppedJobBehindManyHealthyOnes(t *testing.T) {
	t.Parallel()
	d := newDatabase(t)
	// All jobs are daily and undeclared. The last by name stopped a week ago.
	d.exec(`INSERT INTO @.holdfast_outcome
SELECT lock, 'k' || day, 1, day, 'succeeded', '', '', '', '45 days', began, began + '1 s', now() + '30 days'
FROM (SELECT 'customer/' || i, 0 FROM generate_series(1, 900) AS i UNION ALL SELECT 'report', 7) AS job (lock, idle),
	generate_series(1, 3) AS day,
	LATERAL (SELECT now() - (idle + 3 - day) * interval '24 h' - interval '1 h') AS run (began)`)
	client, address := d.Client, d.address("postgres", "sslmode=disable")

	// Virtual time is paused during a query, so a slow machine does not cut the search short.
	synctest.Test(t, func(t *testing.T) {
		client.Store.DB = testutil.OpenDB(t, "pgx", address)
		surveyor := pgoperator.Surveyor{Client: client}
		for _, which := range []string{"first", "second"} {
			survey := testutil.Must(surveyor.Survey(t.Context()))(t)
			if job := survey.Jobs["report"]; job == nil || !job.Overdue || survey.Overdue != 1 || survey.Incomplete {
				t.Errorf("the %s survey: %d jobs are overdue, incomplete is %t, and the stopped job is %+v",
					which, survey.Overdue, survey.Incomplete, job)
			}
		}
	})
}
