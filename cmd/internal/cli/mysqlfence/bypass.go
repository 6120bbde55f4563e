package mysqlfence

import (
	"context"
	_ "embed"
	"fmt"
	"net"

	"holdfast/cmd/internal/cli/relay"
	"holdfast/cmd/internal/cli/sockets"
)

//go:embed sql/find_session.sql
var findSessionSQL string

// hasWrittenSQL needs PROCESS, as seeing another user's session does.
const hasWrittenSQL = `SELECT COUNT(*) > 0 FROM information_schema.INNODB_TRX WHERE trx_mysql_thread_id = %d AND trx_rows_modified > 0`

// seesPortSQL tells whether the server sees this connection at the given port.
const seesPortSQL = `SELECT SUBSTRING_INDEX(host, ':', -1) = '%d' FROM information_schema.PROCESSLIST WHERE id = CONNECTION_ID()`

func (r *run) leads(ctx context.Context, c sockets.Connection) bool {
	host, port, _ := net.SplitHostPort(r.config.Addr)
	return c.Path != "" && c.Path == r.socketPath || fmt.Sprint(c.Remote.Port()) == port && relay.Reaches(ctx, host, c.Remote.Addr())
}

func (r *run) findSession(_ context.Context, c sockets.Connection) (s relay.Session, err error) {
	rec := &r.recorder
	err = rec.do(func(ctx context.Context) error {
		ownPort := rec.socket.LocalAddr().(*net.TCPAddr).Port
		query := fmt.Sprintf(findSessionSQL, c.Local.Addr(), c.Local.Port(), ownPort, r.firstID)
		var database string
		if err := rec.control.QueryRowContext(ctx, query).Scan(&s.ID, &database, &s.IsSameRole); err != nil {
			var seesPort bool
			if rec.control.QueryRowContext(ctx, fmt.Sprintf(seesPortSQL, ownPort)).Scan(&seesPort) == nil && !seesPort {
				return relay.ErrTranslated
			}
			return err
		}
		s.IsHere = database == r.config.DBName
		if !s.IsHere || s.IsSameRole {
			return nil
		}
		return rec.control.QueryRowContext(ctx, fmt.Sprintf(hasWrittenSQL, s.ID)).Scan(&s.HasWritten)
	})
	return s, err
}

func (r *run) endSession(_ context.Context, id uint32) { r.recorder.end(r.started, id) }
