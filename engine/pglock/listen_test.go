//go:build integration

package pglock

import (
	"context"
	"fmt"
	"testing"
	"time"

	"holdfast/internal/engine/pgruns"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

// Polls would hide a listener that hears nothing. With so many awaited locks, none is due for minutes.
func TestNotificationWakesAWaiter(t *testing.T) {
	t.Parallel()
	for name, sharing := range map[string]*pgruns.Sharing{"own connection": nil, "the pool's connection": {}} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			dsn := pgtest.Shared(t).Database(t)
			via := &route{db: testutil.OpenDB(t, "pgx", dsn), ctx: ctx}
			testutil.Check(t, pgruns.Store{DB: via.db, Schema: DefaultSchema}.Install(ctx))
			b := newBell(ctx, DefaultSchema, func() *route { return via }, sharing)
			defer b.close()
			defer cancel()
			for i := range 20_000 {
				b.expect(fmt.Sprint(i), fmt.Sprint(i), "")
			}
			w := b.expect("request", "billing", "")
			b.beginWait(w, time.Hour)
			select {
			case <-w.rung: // the listener has started
			case <-ctx.Done():
			}
			testutil.Must(testutil.OpenDB(t, "pgx", dsn).Exec(`SELECT pg_notify($1, 'request')`, b.channel))(t)
			testutil.Check(t, b.wait(ctx, w, time.Hour))
		})
	}
}
