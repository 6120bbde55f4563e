package pglock

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"holdfast/internal/base/sleep"
)

const (
	// listenTimeout bounds the login and the statements that precede listening.
	listenTimeout = 10 * time.Second
	// listenPause spaces the attempts to listen. Waiters poll meanwhile.
	listenPause = time.Second
)

var errPooler = errors.New("a pooler does not deliver notifications")

// listen listens until ctx ends, or there turns out to be a pooler.
func (b *bell) listen(ctx context.Context) {
	b.listening.Lock() // the listener of an earlier wait may not have ended yet
	defer b.listening.Unlock()
	for {
		err := b.listenOn(ctx, b.route())
		b.pooled.Store(errors.Is(err, errPooler))
		if b.pooled.Load() || !sleep.For(ctx, listenPause) {
			return
		}
	}
}

// listenOn returns when ctx or the route ends, or a connection fails.
func (b *bell) listenOn(ctx context.Context, r *route) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(r.ctx, stop)()
	defer b.setHears(false)
	if b.sharing == nil {
		return b.listenOnOwnConnection(ctx, r)
	}
	for {
		if err := b.sharing.WhileIdle(ctx, func(idle context.Context) error { return b.listenOnPool(idle, r) }); err != nil {
			return err
		}
	}
}

func (b *bell) listenOnOwnConnection(ctx context.Context, r *route) error {
	setup, cancel := context.WithTimeout(ctx, listenTimeout)
	defer cancel()
	var config *pgx.ConnConfig
	if err := withConn(setup, r.db, func(c *pgx.Conn) error { config = c.Config(); return nil }); err != nil {
		return err
	}
	config.OnNotification = nil // else that of the pool's connection would get ours
	conn, err := pgx.ConnectConfig(setup, config)
	if err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = conn.Close(ctx) // it goes either way
	}()
	if err := b.subscribe(setup, conn); err != nil {
		return err
	}
	return b.receive(ctx, conn)
}

// listenOnPool returns nil when idle ends, and leaves the connection subscribed.
func (b *bell) listenOnPool(idle context.Context, r *route) error {
	// Only the wait for a notification may be interrupted. pgx closes a connection whose statement
	// is, and the password for another login may have expired.
	setup, cancel := context.WithTimeout(r.ctx, listenTimeout)
	defer cancel()
	return withConn(setup, r.db, func(conn *pgx.Conn) error {
		if err := b.subscribe(setup, conn); err != nil {
			return err
		}
		if err := b.receive(idle, conn); idle.Err() == nil {
			return err
		}
		return nil
	})
}

// subscribe makes conn listen, unless it does already.
func (b *bell) subscribe(ctx context.Context, conn *pgx.Conn) error {
	marks := conn.PgConn().CustomData()
	if marks[b.channel] == nil {
		b.setHears(false) // another connection may have taken a notification with it
		var pid uint32
		if err := conn.QueryRow(ctx, `SELECT pg_backend_pid()`, pgx.QueryExecModeExec).Scan(&pid); err != nil {
			return err
		}
		if pid != conn.PgConn().PID() {
			return errPooler // a pooler answered our greeting, and a session of its own our question
		}
		if _, err := conn.Exec(ctx, b.listenSQL, pgx.QueryExecModeExec, b.channel); err != nil {
			return err
		}
		marks[b.channel] = true
	}
	b.setHears(true)
	return nil
}

// receive wakes waiters until ctx ends or the connection fails.
func (b *bell) receive(ctx context.Context, conn *pgx.Conn) error {
	for {
		n, err := conn.WaitForNotification(ctx)
		if err != nil {
			return err
		}
		b.ring(n.Payload)
	}
}
