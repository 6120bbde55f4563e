package pgfaults

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"syscall"
	"time"

	"holdfast/internal/base/sleep"
)

// A Fault is one way to break the servers.
type Fault struct {
	Kind   string
	inject func(s *Servers, ctx context.Context, d time.Duration) error
}

// Faults lists every kind.
var Faults = []Fault{
	{"connections are terminated", (*Servers).terminateConnections},
	{"statements are canceled", (*Servers).cancelStatements},
	{"the primary crashes", (*Servers).crashPrimary},
	{"a process of the primary is killed", (*Servers).killServerProcess},
	{"the standby crashes", (*Servers).crashStandby},
	{"PgBouncer is killed", (*Servers).killBouncer},
	{"PgBouncer is paused", (*Servers).pauseBouncer},
	{"a promotion after a crash", (*Servers).promoteAfterCrash},
	{"a promotion with unreplicated commits", (*Servers).promoteBehind},
	{"a promotion beside the old primary", (*Servers).promoteBesidePrimary},
}

// Inject keeps up a fault for about d, and returns once the servers have recovered.
func (s *Servers) Inject(ctx context.Context, f Fault, d time.Duration) error {
	if err := f.inject(s, ctx, d); err != nil {
		return err
	}
	return errors.Join(s.awaitStandby(ctx), s.primary.Err(), s.standby.Err())
}

func (s *Servers) terminateConnections(ctx context.Context, d time.Duration) error {
	return s.signalClients(ctx, d, "pg_terminate_backend")
}

func (s *Servers) cancelStatements(ctx context.Context, d time.Duration) error {
	return s.signalClients(ctx, d, "pg_cancel_backend")
}

// signalClients applies a function to random connections. Few statements are running at any moment,
// so all of those are chosen.
func (s *Servers) signalClients(ctx context.Context, d time.Duration, function string) error {
	return s.repeat(ctx, d, `SELECT `+function+`(pid) FROM pg_stat_activity
WHERE backend_type = 'client backend' AND pid <> pg_backend_pid() AND (state = 'active' OR random() < 0.05)`)
}

// repeat runs a statement on the primary again and again, for d.
func (s *Servers) repeat(ctx context.Context, d time.Duration, statement string) error {
	return withServer(s.primary, func(db *sql.DB) error {
		for end := time.Now().Add(d); time.Now().Before(end); sleep.For(ctx, 10*time.Millisecond) {
			if _, err := db.ExecContext(ctx, statement); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s *Servers) crashPrimary(ctx context.Context, d time.Duration) error {
	if err := s.primary.End(); err != nil {
		return err
	}
	sleep.For(ctx, d)
	return s.primary.Run()
}

// killServerProcess kills the process of a connection of its own. PostgreSQL then ends all the
// others, and recovers from its log.
func (s *Servers) killServerProcess(ctx context.Context, _ time.Duration) error {
	const checkpointerRow = ` FROM pg_stat_activity WHERE backend_type = 'checkpointer'`
	var checkpointer int
	err := withServer(s.primary, func(db *sql.DB) error {
		var own int
		err := db.QueryRowContext(ctx, `SELECT pg_backend_pid(), pid`+checkpointerRow).Scan(&own, &checkpointer)
		if err != nil {
			return err
		}
		return syscall.Kill(own, syscall.SIGKILL)
	})
	if err != nil {
		return err
	}
	// The server answers for a moment before it notices.
	return await(ctx, s.primary, `SELECT pid <> $1`+checkpointerRow, checkpointer)
}

// crashStandby makes every commit hang.
func (s *Servers) crashStandby(ctx context.Context, d time.Duration) error {
	if err := s.standby.End(); err != nil {
		return err
	}
	sleep.For(ctx, d)
	return s.standby.Run()
}

func (s *Servers) killBouncer(ctx context.Context, d time.Duration) error {
	s.bouncer.Kill()
	sleep.For(ctx, d)
	return s.bouncer.Serve()
}

func (s *Servers) pauseBouncer(ctx context.Context, d time.Duration) error {
	pauseErr := s.bouncer.Signal(syscall.SIGSTOP)
	sleep.For(ctx, d)
	return errors.Join(unlessCrashed(pauseErr), unlessCrashed(s.bouncer.Process().Resume()))
}

// unlessCrashed ignores the error of a signal to a PgBouncer that [Servers.RestartCrashedPooler] will find.
func unlessCrashed(err error) error {
	if errors.Is(err, os.ErrProcessDone) {
		return nil
	}
	return err
}

func (s *Servers) promoteAfterCrash(ctx context.Context, _ time.Duration) error {
	if err := s.primary.End(); err != nil {
		return err
	}
	return s.promote(ctx, 0)
}

// promoteBehind loses commits that were visible on the primary. No client may have acted on one.
func (s *Servers) promoteBehind(ctx context.Context, d time.Duration) error {
	if err := s.stopReplication(ctx); err != nil {
		return err
	}
	// This makes commits end without the standby. PostgreSQL reports them as successful.
	err := s.repeat(ctx, d, `SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'`)
	if err != nil {
		return err
	}
	return s.promoteAfterCrash(ctx, 0)
}

// promoteBesidePrimary leaves a server that accepts writes, but can commit none.
func (s *Servers) promoteBesidePrimary(ctx context.Context, d time.Duration) error {
	if err := s.stopReplication(ctx); err != nil {
		return err
	}
	return s.promote(ctx, d)
}

func (s *Servers) stopReplication(ctx context.Context) error {
	if err := execute(ctx, s.standby, `ALTER SYSTEM SET primary_conninfo = ''`, `SELECT pg_reload_conf()`); err != nil {
		return err
	}
	return await(ctx, s.primary, `SELECT NOT EXISTS (SELECT FROM pg_stat_replication)`)
}

// promote makes the standby the primary, and after a delay the old primary its standby. Until
// then the new primary commits alone: it was copied before its source required a standby.
func (s *Servers) promote(ctx context.Context, delay time.Duration) error {
	s.primary, s.standby = s.standby, s.primary
	var promoted bool
	if err := queryValue(ctx, s.primary, &promoted, `SELECT pg_promote()`); err != nil {
		return err
	}
	if !promoted {
		return errors.New("the standby was not promoted within a minute")
	}
	// A PgBouncer that has crashed reads the new address when it is restarted.
	if err := unlessCrashed(s.bouncer.PointTo(s.primary)); err != nil {
		return err
	}
	sleep.For(ctx, delay)
	if err := s.standby.Rejoin(s.primary); err != nil {
		return err
	}
	return s.requireStandby(ctx)
}
