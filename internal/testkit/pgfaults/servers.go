// Package pgfaults runs PostgreSQL as production does, with a synchronous standby and PgBouncer,
// and breaks it in ways that must cost the engine no grant.
package pgfaults

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"regexp"
	"time"

	"holdfast/internal/base/sleep"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testwait"
)

var settings = []string{
	"synchronous_commit=off", // the engine must make its own commits durable
	"wal_retrieve_retry_interval=100ms",
	"wal_keep_size=64MB",
	"max_wal_size=128MB",
	"max_connections=200",
}

// Servers are a primary, its synchronous standby and a pooler. They are not safe for concurrent use.
type Servers struct {
	// Addrs has the addresses of both servers, which exchange their roles at each promotion.
	Addrs []string
	// PoolerAddr is the address of PgBouncer, which pools by transaction and follows the primary.
	PoolerAddr string

	primary, standby *pgtest.Cluster
	bouncer          *pgtest.Bouncer
}

// Start starts the servers. The caller calls Close.
func Start(ctx context.Context) (*Servers, error) {
	s := &Servers{}
	if err := s.start(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *Servers) start(ctx context.Context) (err error) {
	if s.primary, err = pgtest.Start(settings...); err != nil {
		return err
	}
	if s.standby, err = s.primary.StartReplica(); err != nil {
		return err
	}
	if s.bouncer, err = s.primary.StartBouncer(); err != nil {
		return err
	}
	s.Addrs = []string{fmt.Sprint("127.0.0.1:", s.primary.Port()), fmt.Sprint("127.0.0.1:", s.standby.Port())}
	s.PoolerAddr = net.JoinHostPort("127.0.0.1", s.bouncer.Port())
	return s.requireStandby(ctx)
}

// Close ends all processes, and removes their files.
func (s *Servers) Close() (err error) {
	if s.bouncer != nil {
		err = s.bouncer.Close()
	}
	for _, c := range []*pgtest.Cluster{s.primary, s.standby} {
		if c != nil {
			err = errors.Join(err, c.Stop())
		}
	}
	return err
}

// cancelCrash matches the last log line of a PgBouncer 1.18.0 or 1.19.0 that has crashed while it
// forwarded a cancel request, as it does if the request's client exits at that moment.
var cancelCrash = regexp.MustCompile(`FATAL .*(bad client state: 0|server in bad state: 1[14])$`)

// RestartCrashedPooler restarts PgBouncer after that crash. Any other exit without a fault is an error.
func (s *Servers) RestartCrashedPooler() (restarted bool, err error) {
	if err := s.bouncer.Err(); err == nil || !cancelCrash.MatchString(err.Error()) {
		return false, err
	}
	return true, s.bouncer.Start()
}

// awaitStandby waits until the standby is synchronous and has everything that was committed before the call.
func (s *Servers) awaitStandby(ctx context.Context) error {
	const isSynchronous = `SELECT EXISTS (SELECT FROM pg_stat_replication WHERE sync_state = 'sync')`
	if err := await(ctx, s.primary, isSynchronous); err != nil {
		return err
	}
	// Commits wait for the standby only once the checkpointer has read the setting.
	if err := execute(ctx, s.primary, `CHECKPOINT`); err != nil {
		return err
	}
	var position string
	if err := queryValue(ctx, s.primary, &position, `SELECT pg_current_wal_lsn()::text`); err != nil {
		return err
	}
	return await(ctx, s.primary, `SELECT EXISTS (SELECT FROM pg_stat_replication WHERE flush_lsn >= $1::pg_lsn)`, position)
}

// requireStandby makes commits wait for the standby.
func (s *Servers) requireStandby(ctx context.Context) error {
	err := execute(ctx, s.primary, `ALTER SYSTEM SET synchronous_standby_names = '*'`, `SELECT pg_reload_conf()`)
	if err != nil {
		return err
	}
	return s.awaitStandby(ctx)
}

// withServer calls f with a new connection, because a fault may have ended any earlier one.
func withServer(c *pgtest.Cluster, f func(*sql.DB) error) error {
	db, err := sql.Open("pgx", c.DSN("postgres"))
	if err != nil {
		return err
	}
	defer db.Close()
	return f(db)
}

func execute(ctx context.Context, c *pgtest.Cluster, statements ...string) error {
	return withServer(c, func(db *sql.DB) error {
		for _, statement := range statements {
			if _, err := db.ExecContext(ctx, statement); err != nil {
				return fmt.Errorf("%s: %w", statement, err)
			}
		}
		return nil
	})
}

func queryValue(ctx context.Context, c *pgtest.Cluster, value any, query string, args ...any) error {
	return withServer(c, func(db *sql.DB) error { return db.QueryRowContext(ctx, query, args...).Scan(value) })
}

// await repeats a query until it returns true. The server may be down meanwhile.
func await(ctx context.Context, c *pgtest.Cluster, query string, args ...any) error {
	ctx, cancel := context.WithTimeout(ctx, testwait.Timeout)
	defer cancel()
	for {
		var holds bool
		err := queryValue(ctx, c, &holds, query, args...)
		if holds {
			return nil
		}
		if !sleep.For(ctx, 50*time.Millisecond) {
			return fmt.Errorf("waiting for %s: %w", query, errors.Join(ctx.Err(), err))
		}
	}
}
