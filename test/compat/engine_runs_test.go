//go:build integration

package compat

import (
	"context"
	"fmt"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/pglock"
	"holdfast/internal/client/locker"
)

func TestFixturePglockRuns(t *testing.T) { withEngineRuns.andLater(t, testFixturePglockRuns) }

func testFixturePglockRuns(t *testing.T, r release) {
	ctx, retry := t.Context(), &pglock.RunOptions{RetryFailed: true}
	open := func(t *testing.T, dsn string) *holdfast.FencedLocker {
		l := must(pglock.New(ctx, openDB(t, "pgx", dsn), &pglock.Options{Options: holdfast.Options{TTL: time.Hour, Label: "fixture", Host: "host"}}))(t)
		t.Cleanup(func() { _ = l.Close(context.Background()) })
		return l
	}
	dsn := r.fixturePostgres(t, "pglock-runs", func(t *testing.T, dsn string) {
		l := open(t, dsn)
		for _, key := range []string{"failed", "retried"} {
			check(t, must(l.Acquire(ctx, "job", pglock.OnceFor(key, nil), locker.ReportsOutcome))(t).Release(ctx, holdfast.Failed()))
		}
		for _, key := range []string{"retried", "succeeded"} {
			check(t, must(l.Acquire(ctx, "job", pglock.OnceFor(key, retry), locker.ReportsOutcome))(t).Release(ctx))
		}
		// The fixture must outlast the longest time for which a run can be remembered.
		must(openDB(t, "pgx", dsn).Exec(`UPDATE holdfast.holdfast_outcome SET forget = forget + interval '100 years'`))(t)
	})
	migrate(t, dsn)
	l := open(t, dsn)
	for key, want := range map[string]string{"failed": "failed 1 fixture", "retried": "succeeded 2 fixture", "succeeded": "succeeded 1 fixture"} {
		_, err := l.Acquire(ctx, "job", pglock.OnceFor(key, nil), locker.ReportsOutcome)
		run := pglock.RunOf(err)
		if run == nil {
			t.Fatalf("the used key %s: %v", key, err)
		}
		wantText(t, fmt.Sprintf("%s %d %s", run.Outcome, run.Attempts, run.Label), want)
	}
	check(t, must(l.Acquire(ctx, "job", pglock.OnceFor("failed", retry), locker.ReportsOutcome))(t).Release(ctx))
	runs := must(pglock.Runs(ctx, openDB(t, "pgx", dsn), "", "job", 10))(t)
	if len(runs) != 3 || runs[0].Key != "failed" || runs[0].Attempts != 2 || runs[0].Outcome != "succeeded" {
		t.Errorf("after a retry, the runs are %+v", runs)
	}
}
