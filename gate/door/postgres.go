package door

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"sync"
	"time"

	"holdfast/fence"
	"holdfast/gate/internal/gateconf"
)

// DefaultSchema is where [PostgresMarks] keeps its tables.
const DefaultSchema = "holdfast"

// silence is how long a process goes on letting requests in without a word from
// the database. Whoever takes the marks reads the last one's from its row.
const silence = 5 * time.Second

// PostgresOptions configures [PostgresMarks]. The zero value is ready to use.
type PostgresOptions struct {
	// Schema holds the tables and is created if necessary. Schemas are independent; use
	// one per resource. Default [DefaultSchema].
	Schema string
	// Standby makes PostgresMarks wait until no other process owns the store.
	Standby bool
	// Logger records when the process waits for, loses or regains the store. Default
	// slog.Default().
	Logger *slog.Logger

	silence time.Duration // another one, for tests
}

// PostgresMarks stores marks in PostgreSQL 13 or newer, for processes without a local
// disk. One process owns the store at a time, through a database session that it
// keeps until [Marks.Close], even while paused. A second process waits (see
// [PostgresOptions]) or gets an error that wraps [ErrCannotFence] and names the
// owner. Transaction-mode poolers are rejected because they do not preserve sessions.
//
// If the session is lost, the process stops admitting requests, cancels those in
// flight (see [Visit.Context]) and tries to regain ownership. If another process took
// over first, the loss is permanent; see [Marks.Taken]. The new owner waits for
// Config.MaxRequest before raising a mark, so MaxRequest must cover how long a
// request can take effect after cancellation.
//
// db may use any driver and must allow at least two connections. Close it after the Marks.
func PostgresMarks(ctx context.Context, db *sql.DB, o PostgresOptions) (*Marks, error) {
	if o.Schema == "" {
		o.Schema = DefaultSchema
	}
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	if o.silence == 0 {
		o.silence = silence
	}
	if !schemaName().MatchString(o.Schema) || strings.HasPrefix(o.Schema, "pg_") {
		return nil, fmt.Errorf("%w: door: invalid Schema: want 1–63 characters from a-z, 0-9 and _, not starting with a digit or pg_", fence.ErrMalformed)
	}
	if db.Stats().MaxOpenConnections == 1 {
		return nil, fmt.Errorf("%w: door: the pool has one connection, which the mark store reserves: allow two or more (SetMaxOpenConns)", fence.ErrMalformed)
	}
	s := &postgresStore{db: db, schema: o.Schema, run: rand.Text(), self: gateconf.ProcessName(), silence: o.silence, log: o.Logger, hurry: make(chan struct{}, 1)}
	before, err := s.first(ctx, o.Standby)
	if err != nil {
		return nil, fmt.Errorf("door: open the marks: %w", err)
	}
	m := newMarks(s, true, before.running)
	m.opened = m.opened.Add(before.silence) // until then the last process may have let requests in
	m.tenure.Store(s.tenure)
	keeping, stop := context.WithCancel(context.Background())
	kept := make(chan struct{})
	m.rest = func() {
		stop()
		<-kept
	}
	go func() {
		defer close(kept)
		s.keep(keeping, m)
	}()
	return m, nil
}

var schemaName = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[a-z_][a-z0-9_]{0,62}$`) })

// first takes the marks when the process begins.
func (s *postgresStore) first(ctx context.Context, standby bool) (before lastRun, err error) {
	for waiting := false; ; {
		if before, err = s.take(ctx); err == nil {
			return before, nil
		}
		if !waiting && !(standby && errors.Is(err, errHeld)) {
			s.discard()
			return before, err
		}
		if !waiting {
			s.log.InfoContext(ctx, "waiting for the gate's mark store", "reason", err.Error())
			waiting = true
		}
		if err := s.pause(ctx); err != nil {
			s.discard()
			return before, err
		}
	}
}

// pause waits before the marks are tried again.
func (s *postgresStore) pause(ctx context.Context) error {
	again := time.NewTimer(s.silence / 20)
	defer again.Stop()
	select {
	case <-again.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// keep confirms the marks until ctx ends or another process has taken them.
func (s *postgresStore) keep(ctx context.Context, m *Marks) {
	beat := time.NewTicker(s.silence / 5)
	defer beat.Stop()
	for {
		regular := false
		select {
		case <-beat.C:
			regular = true
		case <-s.hurry:
		case <-s.tenure.ctx.Done():
		case <-ctx.Done():
			return
		}
		asked := time.Now()
		err := s.inTransaction(ctx, nil)
		switch {
		case err == nil && s.tenure.over() == nil:
			if regular { // a failed attempt asks for an early heartbeat, which must not repeat it
				m.writeBack(ctx)
			}
			continue
		case err == nil: // it was late, and had the session all the time
			s.renew(asked)
			m.resume(s.tenure)
			continue
		}
		s.tenure.end(fmt.Errorf("%w: %w", ErrLost, err))
		s.log.Warn("lost the gate's mark store; rejecting requests until it is regained", "error", err)
		switch err := s.again(ctx); {
		case errors.Is(err, ErrTaken):
			s.log.Error("gate permanently stopped admitting requests", "error", err)
			m.lose(err)
			return
		case err != nil:
			return // it ends
		}
		m.resume(s.tenure)
		m.writeBack(ctx)
		s.log.Info("regained the gate's mark store")
	}
}

// again takes the marks after they were lost, unless another process was first.
func (s *postgresStore) again(ctx context.Context) error {
	s.discard()
	for {
		_, err := s.take(ctx)
		if err == nil {
			return nil
		}
		if errors.Is(err, ErrTaken) {
			s.discard()
			return err
		}
		if err := s.pause(ctx); err != nil {
			return err
		}
	}
}
