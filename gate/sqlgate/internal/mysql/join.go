package mysql

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"

	"holdfast/fence"
	"holdfast/gate/sqlgate/internal/core"
)

// Join implements sqlgate.MySQL.Join.
func (g *Gate) Join(ctx context.Context, conn *sql.Conn, t fence.Token) error {
	return g.callOrClose(ctx, conn, "holdfast_join", t)
}

// Leave implements sqlgate.MySQL.Leave.
func (g *Gate) Leave(ctx context.Context, conn *sql.Conn, t fence.Token) error {
	return g.callOrClose(ctx, conn, "holdfast_leave", t)
}

// callOrClose keeps a connection out of its pool if it is not known whether it is joined.
func (g *Gate) callOrClose(ctx context.Context, conn *sql.Conn, procedure string, t fence.Token) error {
	if conn == nil {
		return fmt.Errorf("%w: sqlgate: no connection", fence.ErrMalformed)
	}
	err := t.Validate()
	if err == nil {
		err = core.Exec(ctx, conn, g.call(procedure, t))
	}
	if err == nil {
		return nil
	}
	core.Release(conn, &core.BrokenConnError{Err: err})
	switch SQLState(err) {
	case stateInTransaction, stateNotJoined, stateUnarmed:
		err = fmt.Errorf("%w: %w", core.ErrTransaction, err)
	}
	return cmp.Or(claim{g, t}.refusal(ctx, g.DB), g.wrap(advise(err)))
}
