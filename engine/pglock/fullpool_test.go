//go:build integration

package pglock_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"holdfast"
	"holdfast/engine/pglock"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

func TestPoolWithRoomIsNotBlamedForAnOutage(t *testing.T) {
	t.Parallel()
	config := testutil.Must(pgx.ParseConfig(pgtest.Shared(t).Database(t)))(t)
	for name, limit := range map[string]int{"no limit": 0, "a high limit": 100} {
		t.Run(name, func(t *testing.T) {
			var unreachable atomic.Bool
			stalling := config.Copy()
			stalling.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
				if unreachable.Load() {
					<-t.Context().Done()
					return nil, net.ErrClosed
				}
				return config.DialFunc(ctx, network, address)
			}
			db := stdlib.OpenDB(*stalling)
			t.Cleanup(func() { db.Close() })
			db.SetMaxOpenConns(limit)
			l := testutil.Must(pglock.New(t.Context(), db, &pglock.Options{Options: holdfast.Options{OpenTimeout: 200 * time.Millisecond}}))(t)
			t.Cleanup(func() { _ = lockertest.Close(l) })
			occupy(t, db, 3)
			unreachable.Store(true)
			if _, err := l.Acquire(t.Context(), "job"); !errors.Is(err, holdfast.ErrUnavailable) || strings.Contains(err.Error(), "pool is full") {
				t.Errorf("got %v, want an error that blames the database", err)
			}
		})
	}
}
