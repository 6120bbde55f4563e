package pgfence

import (
	"context"
	_ "embed"

	"holdfast/cmd/internal/cli/relay"
	"holdfast/cmd/internal/cli/sockets"
)

//go:embed sql/find_session.sql
var findSessionSQL string

// endBypass spares an index build, as eviction does.
const endBypass = `SELECT pg_terminate_backend($1) WHERE $1 NOT IN (SELECT pid FROM pg_stat_progress_create_index WHERE command LIKE '%CONCURRENTLY')`

func (r *run) findSession(ctx context.Context, c sockets.Connection) (s relay.Session, err error) {
	if r.translated {
		return s, relay.ErrTranslated // a session with this port would be another client's
	}
	args := []any{c.Local.Addr().String(), int(c.Local.Port()), r.sessions}
	err = r.query(ctx, findSessionSQL, args, &s.ID, &s.IsHere, &s.IsSameRole, &s.IsEngine, &s.HasWritten)
	return s, err
}

func (r *run) endSession(ctx context.Context, pid uint32) {
	_ = r.query(ctx, endBypass, []any{pid}, new(bool)) // it may have ended
}
