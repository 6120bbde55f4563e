package gooselock

import (
	"context"
	"database/sql"
	"errors"

	"holdfast"
	"holdfast/gate/sqlgate"
)

// A sessionLocker implements goose's lock.SessionLocker, which sees the connection that runs the
// migrations. It joins that connection to the token, so that the migration ends when the lock is
// lost or passes on. Otherwise a migration that can no longer commit would keep its row locks,
// and block the next holder. Safety does not depend on this, because each commit is checked.
//
// goose serializes the calls.
type sessionLocker struct {
	locker *Locker
	db     *sql.DB
	gate   *sqlgate.Postgres

	stopEviction func() // nil unless the connection has joined
}

// SessionLock takes the lock, arms the gate, and joins conn if it can.
func (s *sessionLocker) SessionLock(ctx context.Context, conn *sql.Conn) error {
	if err := s.locker.Lock(ctx, s.db); err != nil {
		return err
	}
	if err := s.join(ctx, conn, s.locker.held()); err != nil {
		return errors.Join(err, s.locker.Unlock(ctx, s.db))
	}
	return nil
}

// SessionUnlock undoes SessionLock.
func (s *sessionLocker) SessionUnlock(ctx context.Context, conn *sql.Conn) error {
	var err error
	if s.stopEviction != nil {
		s.stopEviction()
		s.stopEviction = nil
		err = s.gate.Leave(ctx, conn, s.locker.held().Token())
	}
	return errors.Join(s.locker.Unlock(ctx, s.db), err)
}

func (s *sessionLocker) join(ctx context.Context, conn *sql.Conn, g *holdfast.Grant) error {
	switch err := s.tryJoin(ctx, g); {
	case errors.Is(err, sqlgate.ErrCannotFence): // a pooler, or a driver that could hide one
		return nil
	case err != nil:
		return err
	}
	if err := s.gate.Join(ctx, conn, g.Token(), sqlgate.JoinOptions{}); err != nil {
		return err
	}
	evicted := make(chan struct{})
	stop := context.AfterFunc(g.Context(), func() {
		defer close(evicted)
		if err := s.gate.Evict(context.WithoutCancel(ctx), g.Token(), nil); err != nil {
			s.locker.logger().Warn("gooselock: failed to stop a migration that has lost its lock", "lock", g.Lock(), "error", err)
		}
	})
	s.stopEviction = func() {
		if !stop() {
			<-evicted
		}
	}
	return nil
}

// tryJoin joins and leaves on a spare connection, because a failed join closes its connection.
func (s *sessionLocker) tryJoin(ctx context.Context, g *holdfast.Grant) error {
	spare, err := s.db.Conn(ctx)
	if err != nil {
		return err
	}
	defer spare.Close()
	if err := s.gate.Join(ctx, spare, g.Token(), sqlgate.JoinOptions{}); err != nil {
		return err
	}
	return s.gate.Leave(ctx, spare, g.Token())
}
