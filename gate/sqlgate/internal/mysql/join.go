package mysql

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"

	"holdfast/fence"
	"holdfast/gate/sqlgate/internal/core"
	"holdfast/gate/sqlgate/internal/mariadb"
)

// pinSession keeps a pooler from changing the connection's session. ProxySQL and RDS Proxy
// do that for a GET_LOCK that they can see, but not for one in a procedure.
const pinSession = `SELECT GET_LOCK(CONCAT('holdfast pin ', CONNECTION_ID()), 0)`

// Join implements sqlgate.MySQL.Join.
func (g *Gate) Join(ctx context.Context, conn *sql.Conn, t fence.Token) error {
	return g.callOrClose(ctx, conn, t, pinSession, g.call("holdfast_join", t))
}

// Leave implements sqlgate.MySQL.Leave.
func (g *Gate) Leave(ctx context.Context, conn *sql.Conn, t fence.Token) error {
	return g.callOrClose(ctx, conn, t, g.call("holdfast_leave", t))
}

// callOrClose keeps a connection out of its pool if it is not known whether it is joined.
func (g *Gate) callOrClose(ctx context.Context, conn *sql.Conn, t fence.Token, statements ...string) error {
	if conn == nil {
		return fmt.Errorf("%w: sqlgate: no connection", fence.ErrMalformed)
	}
	err := t.Validate()
	for i := 0; err == nil && i < len(statements); i++ {
		err = core.Exec(ctx, conn, statements[i])
	}
	if err == nil {
		return nil
	}
	core.Release(conn, &core.BrokenConnError{Err: err})
	switch SQLState(err) {
	case stateInTransaction, stateNotJoined, stateUnarmed:
		err = fmt.Errorf("%w: %w", core.ErrTransaction, err)
	}
	refusal := claim{g, t}.refusal(ctx, g.DB)
	mariadb.AnnounceUnarmed(ctx, &g.Base, g.at, t, refusal)
	return cmp.Or(refusal, g.wrap(advise(err)))
}
