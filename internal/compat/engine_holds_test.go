//go:build integration

package compat

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/pglock"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/testbin"
)

// Before revision 2, each release of a grant left its maximum hold behind.
func TestUpgradeDeletesLeftMaximumHolds(t *testing.T) {
	withEngineJobs.andLater(t, func(t *testing.T, r release) {
		dsn := r.engineDatabase(t)
		db := openDB(t, "pgx", dsn)
		var wantWarnings int
		check(t, db.QueryRow(`SELECT count(*) FROM pg_proc
WHERE proname = 'holdfast_job_mark' AND coalesce(substring(prosrc FROM 'engine revision (\d+)')::int, 0) < 2`).Scan(&wantWarnings))
		if n := takeOrderLocks(t, dsn, "before"); n != wantWarnings {
			t.Errorf("%d warnings before the upgrade, want %d", n, wantWarnings)
		}
		must(db.Exec(`UPDATE holdfast.holdfast_job_revocation SET due = now() WHERE lock LIKE 'order/%'`))(t)
		installEngine(t, testbin.Holdfast(t), dsn)
		if n := takeOrderLocks(t, dsn, "after"); n != 0 {
			t.Errorf("%d warnings after the upgrade", n)
		}
		must(db.Exec(`SELECT holdfast.holdfast_lock_keepalive(id) FROM holdfast.holdfast_lock_session`))(t)
		var left string
		check(t, db.QueryRow(`SELECT string_agg(lock, ' ' ORDER BY lock) FROM holdfast.holdfast_job_revocation`).Scan(&left))
		if left != "after before limited" {
			t.Errorf("these locks have a maximum hold: %s", left)
		}
	})
}

// takeOrderLocks leaves a locker that holds one lock, and returns how often it has advised an upgrade.
func takeOrderLocks(t *testing.T, dsn, kept string) int {
	var log proc.Buffer
	o := holdfast.Options{TTL: time.Hour, OpenTimeout: time.Minute, Logger: slog.New(slog.NewTextHandler(&log, nil))}
	l := must(pglock.Connect(t.Context(), dsn, &pglock.Options{Options: o}))(t)
	t.Cleanup(func() { check(t, l.Close(context.Background())) })
	must(l.Acquire(t.Context(), kept, holdfast.MaxHold(time.Hour), holdfast.UntilClose()))(t)
	for i := range 250 {
		check(t, must(l.Acquire(t.Context(), fmt.Sprint("order/", i), holdfast.MaxHold(time.Hour)))(t).Release(t.Context()))
	}
	return strings.Count(log.String(), "holdfast engine install")
}
