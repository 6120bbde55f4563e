package gooselock

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/pressly/goose/v3/database"

	"holdfast"
	"holdfast/fence"
	"holdfast/internal/client/locker"
)

var (
	// ErrLockLost is wrapped by the errors of a migration, and of the unlock
	// after it, if the lock was lost meanwhile.
	ErrLockLost = errors.New("gooselock: the lock was lost while migrating")
	// ErrNotLocked reports an attempt to record a version without the lock.
	ErrNotLocked = errors.New("gooselock: not locked: pass this Locker to goose.WithLocker")
)

// A Locker implements goose's lock.Locker. Each provider needs its own.
type Locker struct {
	locker *holdfast.FencedLocker
	name   string
	opts   []holdfast.AcquireOption

	hasStore atomic.Bool // Store was called

	mu    sync.Mutex
	grant *holdfast.Grant // nil while not locked
}

// New returns a Locker for the named lock. All migrators of a database must use the
// same name. opts apply to each acquire, for example to arm a gate.
//
// Give goose [Locker.Store] too. On PostgreSQL, use [NewPostgresProvider] instead.
func New(l *holdfast.FencedLocker, name string, opts ...holdfast.AcquireOption) (*Locker, error) {
	if l == nil {
		return nil, errors.New("gooselock: no locker")
	}
	if err := fence.ValidateLockName(name); err != nil {
		return nil, fmt.Errorf("gooselock: %w", err)
	}
	return &Locker{locker: l, name: name, opts: opts}, nil
}

func (l *Locker) logger() *slog.Logger { return cmp.Or(l.locker.Logger(), slog.Default()) }

// held returns the grant, or nil while not locked.
func (l *Locker) held() *holdfast.Grant {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.grant
}

var errNoStore = errors.New("gooselock: without its store, a migration can be applied twice if the lock is lost: " +
	"pass Locker.Store to goose.WithStore, or use NewPostgresProvider")

// Lock waits until the lock is granted or ctx is done. It fails if [Locker.Store] has not been called.
func (l *Locker) Lock(ctx context.Context, _ *sql.DB) error {
	if !l.hasStore.Load() {
		return errNoStore
	}
	// goose always unlocks, so closing the locker leaves the lock to the migration until then.
	g, err := l.locker.Acquire(ctx, l.name, append(slices.Clip(l.opts), locker.StopsWork)...)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.grant != nil { // and it was lost, or there would be no other
		return errors.Join(errors.New("gooselock: another provider uses this Locker: make one for each"), g.Release(ctx))
	}
	l.grant = g
	return nil
}

// Unlock releases the lock. If the lock was lost during the migration, it returns an
// error, which goose passes on to its caller.
func (l *Locker) Unlock(ctx context.Context, _ *sql.DB) error {
	l.mu.Lock()
	g := l.grant
	l.grant = nil
	l.mu.Unlock()
	if g == nil {
		return ErrNotLocked
	}
	if lost := g.Cause(); lost != nil {
		return errors.Join(fmt.Errorf("%w: %w", ErrLockLost, lost), g.Release(ctx))
	}
	return g.Release(ctx)
}

// Store returns a store for goose.WithStore that records up and down migrations only
// while the lock is held. Pass the dialect "" to goose, and the real dialect to
// database.NewStore when creating inner.
//
// carry, if not "", is a statement that is run before each record, in the same
// transaction, with the text of the fencing token as its only argument. For a table
// guarded by package sqlgate:
//
//	SELECT holdfast.holdfast_carry($1)
//
// Without carry, only the local clock says whether the lock is held.
func (l *Locker) Store(inner database.Store, carry string) database.Store {
	l.hasStore.Store(true)
	return &store{Store: inner, l: l, carry: carry}
}

type store struct {
	database.Store
	l     *Locker
	carry string
}

// record calls write while the lock is held, and in a transaction that carries
// the token, if there is a statement for it. A migration without a transaction
// has none to give, so its record gets one of its own.
func (s *store) record(ctx context.Context, db database.DBTxConn, write func(database.DBTxConn) error) error {
	g := s.l.held()
	if g == nil {
		return ErrNotLocked
	}
	if err := g.Err(); err != nil {
		return fmt.Errorf("%w: %w", ErrLockLost, err)
	}
	if s.carry == "" {
		return write(db)
	}
	carried := func(db database.DBTxConn) error {
		if _, err := db.ExecContext(ctx, s.carry, g.Token().String()); err != nil {
			return err
		}
		return write(db)
	}
	begins, ok := db.(interface { // a *sql.Conn or *sql.DB
		BeginTx(ctx context.Context, opts *sql.TxOptions) (*sql.Tx, error)
	})
	if !ok {
		return carried(db)
	}
	tx, err := begins.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback() // ErrTxDone after a commit
	if err := carried(tx); err != nil {
		return err
	}
	return tx.Commit()
}

// Insert implements [database.Store]. Version 0 is no migration: goose writes it
// when it makes the table, which it does without a lock.
func (s *store) Insert(ctx context.Context, db database.DBTxConn, req database.InsertRequest) error {
	if req.Version == 0 {
		return s.Store.Insert(ctx, db, req)
	}
	return s.record(ctx, db, func(db database.DBTxConn) error { return s.Store.Insert(ctx, db, req) })
}

// Delete implements [database.Store].
func (s *store) Delete(ctx context.Context, db database.DBTxConn, version int64) error {
	return s.record(ctx, db, func(db database.DBTxConn) error { return s.Store.Delete(ctx, db, version) })
}

// TableExists implements [database.StoreExtender], if the inner store does.
func (s *store) TableExists(ctx context.Context, db database.DBTxConn) (bool, error) {
	if inner, ok := s.Store.(database.StoreExtender); ok {
		return inner.TableExists(ctx, db)
	}
	return false, errors.ErrUnsupported
}
