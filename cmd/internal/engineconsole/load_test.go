//go:build integration

package engineconsole

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"holdfast/cmd/internal/pgoperator"
	"holdfast/engine/cluster"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

// addOrders adds as many locks with one key as keys of one lock.
func (s *site) addOrders(from, to int) {
	s.exec(fmt.Sprintf(`INSERT INTO @.holdfast_outcome
SELECT lock, 'k' || i, 1, i, 'succeeded', '', '', '', '9 days', now(), now(), now() + '9 days'
FROM generate_series(%d, %d) AS i, unnest(ARRAY['order/' || i, 'payments']) AS lock;
ANALYZE @.holdfast_outcome`, from, to))
}

// stoppedJob ran every hour until yesterday, and is not declared. Its name comes after the orders.
const stoppedJob = `INSERT INTO @.holdfast_outcome
SELECT 'report', 'k' || i, 1, i, 'succeeded', '', '', '', '9 days', began, began + '1 s', now() + '9 days'
FROM generate_series(1, 12) AS i, LATERAL (SELECT now() - (48 - i) * interval '1 h') AS b (began)`

func (s *site) rowsRead(step func() error) float64 {
	s.t.Helper()
	return testutil.Must(pgtest.ReadsPerCall(s.t.Context(), s.store.DB, 1, step))(s.t).Rows
}

func TestLoadDoesNotGrowWithTheKeys(t *testing.T) {
	t.Parallel()
	s := newSite(t, pgtest.Shared(t))
	s.exec(stoppedJob)
	client := pgoperator.Client{Store: s.store, MostCounted: mostCounted}
	measure := func() float64 {
		surveyor := pgoperator.Surveyor{Client: client}
		for testutil.Must(surveyor.Survey(t.Context()))(t).Incomplete {
			t.Log("the first search goes on")
		}
		return s.rowsRead(func() error {
			survey := testutil.Must(surveyor.Survey(t.Context()))(t)
			if job := survey.Jobs["report"]; job == nil || !job.Overdue {
				t.Errorf("the stopped job: %+v", job)
			}
			testutil.Must(client.Activity(t.Context()))(t)
			testutil.Must(client.Get(t.Context(), "payments", cluster.GetOptions{}))(t)
			_, _, err := client.Page(t.Context(), "", "", 50)
			return err
		})
	}
	s.addOrders(1, 5_000)
	few := measure()
	s.addOrders(5_001, 20_000)
	if many := measure(); many > 1.3*few {
		t.Errorf("read %.0f rows beside 10,000 keys, and %.0f beside 40,000", few, many)
	}
}

func TestTenViewersCostWhatOneDoes(t *testing.T) {
	t.Parallel()
	s := newSite(t, pgtest.Shared(t))
	s.addOrders(1, 200)
	d := newDatabase(s.store, nil)
	d.activity.maxAge = time.Hour // so that a slow machine does not matter
	d.survey.maxAge = time.Hour
	view := func() error {
		_, _, err := d.overview()
		return err
	}
	first := s.rowsRead(view)
	for range 9 {
		if rows := s.rowsRead(view); first < 100 || rows > first/10 { // the counters also have autovacuum's rows
			t.Fatalf("the first viewer has read %.0f rows, and another %.0f", first, rows)
		}
	}
}

func TestLabelsStayBounded(t *testing.T) {
	t.Parallel()
	s := newSite(t, pgtest.Shared(t))
	s.addOrders(1, 1200)
	s.exec(`UPDATE @.holdfast_outcome SET outcome = 'failed', is_failing = true WHERE lock LIKE 'order/%' AND number > 100`)
	_, metrics := scrape.send(s.console(Config{Exposure: Loopback}))
	wantAll(t, metrics, "\nholdfast_jobs_with_failed_keys 1100\n")
	if n := strings.Count(metrics, "\nholdfast_job_failed{"); n != 300 || strings.Contains(metrics, `"order/1"`) {
		t.Errorf("%d jobs have a label, want only 300 that have failed", n)
	}
}

func TestAHealthyJobHasALabelOnlyIfItIsDeclared(t *testing.T) {
	t.Parallel()
	s := newSite(t, pgtest.Shared(t))
	s.addOrders(1, 2)
	s.exec(`SELECT @.holdfast_declare('nightly', '', '', 86400000, 0, '', false, false)`)
	_, metrics := scrape.send(s.console(Config{Exposure: Loopback}))
	wantAll(t, metrics, `lock="nightly"`)
	if strings.Contains(metrics, "order/") {
		t.Errorf("an order has a label:\n%s", metrics)
	}
}

// The operator would otherwise get the reads that were shared before the revocation.
func TestARevocationShowsAtOnce(t *testing.T) {
	t.Parallel()
	s := newSite(t, pgtest.Shared(t))
	s.exec(`SELECT @.holdfast_acquire('secret-holder', 0, 1, 'payroll', false)`)
	console := s.console(Config{Exposure: Loopback, TokenFile: tokenFile(t)})
	wantRevoked := func(want bool) {
		t.Helper()
		for _, r := range []request{
			{path: "LockService/ListLocks", body: "{}"},
			{path: "DiagnosticsService/InspectLock", body: `{"lock":"payroll"}`},
		} {
			if _, body := r.send(console); strings.Contains(body, `"revoked"`) != want {
				t.Errorf("%s: want revoked to be %t in %s", r.path, want, body)
			}
		}
	}
	revoke := request{
		path:   "LockService/RevokeGrant",
		body:   `{"lock":"payroll","grant":"` + s.value(`SELECT number FROM @.holdfast_holders`) + `"}`,
		header: map[string]string{"Authorization": bearer},
	}
	wantRevoked(false)
	_, body := revoke.send(console)
	wantAll(t, body, "revocationToken")
	wantRevoked(true)
}
