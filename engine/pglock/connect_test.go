//go:build integration

package pglock_test

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"holdfast"
	"holdfast/engine/pglock"
	"holdfast/internal/harness/port"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// countBackends returns the number of connections to a database, besides that of db.
func countBackends(t *testing.T, db *sql.DB) (n int) {
	const query = `SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND backend_type = 'client backend' AND pid <> pg_backend_pid()`
	testutil.Check(t, db.QueryRow(query).Scan(&n))
	return n
}

// occupy takes n connections of a pool until the test ends.
func occupy(t *testing.T, db *sql.DB, n int) {
	for range n {
		conn := testutil.Must(db.Conn(t.Context()))(t)
		t.Cleanup(func() { conn.Close() })
	}
}

// applicationPools return a pool of three connections.
var applicationPools = map[string]func(*testing.T, string) *sql.DB{
	"database/sql": func(t *testing.T, dsn string) *sql.DB {
		db := testutil.OpenDB(t, "pgx", dsn)
		db.SetMaxOpenConns(3)
		return db
	},
	"pgxpool": func(t *testing.T, dsn string) *sql.DB {
		config := testutil.Must(pgxpool.ParseConfig(dsn))(t)
		config.MaxConns = 3
		pool := testutil.Must(pgxpool.NewWithConfig(t.Context(), config))(t)
		t.Cleanup(pool.Close)
		return stdlib.OpenDBFromPool(pool)
	},
}

// Renewals queued behind the application's statements, and the error blamed the database.
func TestFullApplicationPoolIsNamed(t *testing.T) {
	t.Parallel()
	for name, openPool := range applicationPools {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dsn := pgtest.Shared(t).Database(t)
			db := openPool(t, dsn)
			l := testutil.Must(pglock.New(t.Context(), db, &pglock.Options{Options: holdfast.Options{TTL: 3 * time.Second, OpenTimeout: time.Second}}))(t)
			defer lockertest.Close(l)
			var lost *holdfast.Lost
			testwait.Until(t, "a lease that ends while the pool is full", func() bool {
				g, err := l.Acquire(t.Context(), "job")
				if err != nil { // a stall can outlast these short limits
					return false
				}
				occupy(t, db, 3)
				<-g.Context().Done()
				lost = g.Cause()
				return true
			})
			_, refused := l.Acquire(t.Context(), "other")
			if !errors.Is(refused, holdfast.ErrUnavailable) {
				t.Fatalf("an acquire with a full pool: %v", refused)
			}
			errs := []error{refused}
			if lost.Cause == holdfast.CauseUnreachable { // otherwise the process has stalled for the whole lease
				errs = append(errs, lost)
			}
			for _, err := range errs {
				if text := err.Error(); !strings.Contains(text, "pool is full") || !strings.Contains(text, "pglock.Connect") || strings.Contains(text, "reachable") {
					t.Errorf("the error does not name the pool: %v", err)
				}
			}
			if n := countBackends(t, testutil.OpenDB(t, "pgx", dsn)); n > 3 {
				t.Errorf("the pool of 3 has %d connections", n)
			}
		})
	}
}

func TestConnectOwnsItsConnections(t *testing.T) {
	t.Parallel()
	dsn := pgtest.Shared(t).Database(t)
	operator := testutil.OpenDB(t, "pgx", dsn)
	config := testutil.Must(pgxpool.ParseConfig(dsn))(t)
	var renewals, logins atomic.Int32
	o := &pglock.Options{Options: holdfast.Options{
		TTL: time.Hour, KeepaliveInterval: 10 * time.Millisecond, CallTimeout: time.Minute, OpenTimeout: time.Minute,
		OnPulse: func(p holdfast.PulseInfo) {
			if p.Err == nil {
				renewals.Add(1)
			}
		},
	}}
	config.ConnConfig.AfterConnect = func(context.Context, *pgconn.PgConn) error { logins.Add(1); return nil }
	for name, connect := range map[string]func() (*holdfast.FencedLocker, error){
		// The server would refuse these parameters of pgxpool and Prisma.
		"address": func() (*holdfast.FencedLocker, error) {
			return pglock.Connect(t.Context(), dsn+"&pool_max_conns=3&schema=app", o)
		},
		"config": func() (*holdfast.FencedLocker, error) {
			return pglock.ConnectConfig(t.Context(), config.ConnConfig, o)
		},
	} {
		l := testutil.Must(connect())(t)
		var jobs sync.WaitGroup
		for i := range 40 {
			jobs.Go(func() {
				if err := l.Run(t.Context(), name+strings.Repeat("x", i), succeed); err != nil {
					t.Error(err)
				}
			})
		}
		jobs.Wait()
		testutil.Check(t, l.Run(t.Context(), name, func(context.Context, *holdfast.Grant) error {
			before := renewals.Load()
			testwait.Until(t, "renewals", func() bool { return renewals.Load() > before+2 })
			return nil
		}))
		if n := countBackends(t, operator); n < 1 || n > 10 {
			t.Errorf("%s: the locker has %d connections", name, n)
		}
		testutil.Check(t, l.Close(t.Context()))
		testwait.Until(t, "the end of the locker's connections", func() bool { return countBackends(t, operator) == 0 })
	}
	if _, changed := config.ConnConfig.RuntimeParams["application_name"]; changed || logins.Load() == 0 {
		t.Errorf("the configuration was changed: %t; the hook saw %d logins", changed, logins.Load())
	}
}

func TestConnectRefusesBadInput(t *testing.T) {
	t.Parallel()
	dsn := pgtest.Shared(t).Database(t)
	for _, c := range []struct {
		address string
		o       pglock.Options
		want    error
	}{
		{address: " ", want: holdfast.ErrInvalid},
		{address: "mysql://app:secret@localhost/shop", want: holdfast.ErrInvalid},
		{address: "postgres://app:secret@localhost:port/shop", want: holdfast.ErrInvalid},
		{address: "postgres://app:secret@" + port.For(t) + "/shop", want: holdfast.ErrUnavailable},
		{address: pgtest.Shared(t).DSN("missing"), o: pglock.Options{Options: holdfast.Options{OpenTimeout: time.Minute}}, want: holdfast.ErrDenied},
		{address: dsn, o: pglock.Options{Schema: "pg_x"}, want: holdfast.ErrInvalid},
		{address: dsn, o: pglock.Options{Options: holdfast.Options{TTL: 1, OpenTimeout: time.Minute}}, want: holdfast.ErrInvalid},
	} {
		if _, err := pglock.Connect(t.Context(), c.address, &c.o); !errors.Is(err, c.want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: got %v, want %v", c.address, err, c.want)
		}
	}
	for _, config := range []*pgx.ConnConfig{nil, {}} {
		if _, err := pglock.ConnectConfig(t.Context(), config, nil); !errors.Is(err, holdfast.ErrInvalid) {
			t.Errorf("a configuration that pgx has not parsed: %v", err)
		}
	}
	operator := testutil.OpenDB(t, "pgx", dsn)
	testwait.Until(t, "the end of the failed lockers' connections", func() bool { return countBackends(t, operator) == 0 })
}
