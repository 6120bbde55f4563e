package pgxgate

import (
	"context"

	"github.com/jackc/pgx/v5/pgconn"

	"holdfast/fence"
	"holdfast/gate/sqlgate"
)

// Join is [sqlgate.Postgres.Join] for a connection of pgx. To fence a whole pool, call it in
// the AfterConnect hook of a pool that serves only this token, and keep g on another pool.
func Join(ctx context.Context, g *sqlgate.Postgres, conn *pgconn.PgConn, t fence.Token, opts sqlgate.JoinOptions) error {
	return closeAfter(ctx, conn, g.JoinThrough(ctx, execOn(conn), conn.PID(), t, opts))
}

// Leave is [sqlgate.Postgres.Leave] for a connection of pgx.
func Leave(ctx context.Context, g *sqlgate.Postgres, conn *pgconn.PgConn, t fence.Token) error {
	return closeAfter(ctx, conn, g.LeaveThrough(ctx, execOn(conn), t))
}

func execOn(conn *pgconn.PgConn) func(context.Context, string) error {
	return func(ctx context.Context, text string) error { return conn.Exec(ctx, text).Close() }
}

// closeAfter keeps a connection that may still be joined out of its pool.
func closeAfter(ctx context.Context, conn *pgconn.PgConn, err error) error {
	if err != nil {
		_ = conn.Close(ctx) // the socket is closed in any case
	}
	return err
}
