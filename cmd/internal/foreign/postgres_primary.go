package foreign

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"
)

// writableSearchTime limits how long a silent host can delay a role that is read-only everywhere.
const writableSearchTime = 3 * time.Second

func (p *postgres) connectToPrimary() *sql.DB {
	if p.oneHost() {
		return sql.OpenDB(p.connector(checkPrimary))
	}
	return sql.OpenDB(primaryConnector{
		Connector: p.connector(checkPrimaryAmongHosts),
		writable:  p.connector(pgconn.ValidateConnectTargetSessionAttrsReadWrite),
	})
}

func (p *postgres) connector(check pgconn.ValidateConnectFunc) driver.Connector {
	config := p.config.Copy()
	config.ValidateConnect = check
	return stdlib.GetConnector(*config, stdlib.OptionBeforeConnect(p.before))
}

// ErrNotPrimary is wrapped by the errors of [System.WithRuns] if a host has answered, but is no primary.
var ErrNotPrimary = errors.New("the server is a standby, or is read-only")

// StandbyAdvice explains [ErrNotPrimary].
func (s *System) StandbyAdvice() string {
	problem := "is a standby, whose locks may be out of date"
	if !s.kind.(*postgres).oneHost() {
		problem = "has no primary that answers, only a standby or a read-only host"
	}
	return fmt.Sprintf("%s at %s %s; name the primary, or query the views holdfast_locks, holdfast_holders, "+
		"holdfast_jobs and holdfast_failures in schema holdfast", s.Name, s, problem)
}

func checkPrimary(ctx context.Context, conn *pgconn.PgConn) error {
	results, err := conn.Exec(ctx, `SELECT WHERE NOT pg_is_in_recovery()`).ReadAll()
	if err == nil && results[0].CommandTag.RowsAffected() == 0 {
		return ErrNotPrimary
	}
	return err
}

// checkPrimaryAmongHosts passes over a standby, and over a former primary that was made read-only
// for everyone. A monitor's role or address may make its own sessions read-only on any host.
func checkPrimaryAmongHosts(ctx context.Context, conn *pgconn.PgConn) error {
	results, err := conn.Exec(ctx, `SELECT FROM pg_settings
WHERE name = 'default_transaction_read_only'
	AND (setting = 'off' OR source IN ('user', 'database user', 'client'))
	AND NOT pg_is_in_recovery()`).ReadAll()
	if err == nil && results[0].CommandTag.RowsAffected() == 0 {
		return ErrNotPrimary
	}
	return err
}

// A primaryConnector prefers a host on which the role may write, because a former primary may
// have been made read-only for that role alone.
type primaryConnector struct {
	driver.Connector
	writable driver.Connector
}

// Connect implements [driver.Connector].
func (c primaryConnector) Connect(ctx context.Context) (driver.Conn, error) {
	first, err := c.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	if pgconn.ValidateConnectTargetSessionAttrsReadWrite(ctx, first.(*stdlib.Conn).Conn().PgConn()) == nil {
		return first, nil
	}
	ctx, cancel := context.WithTimeout(ctx, writableSearchTime)
	defer cancel()
	if writable, err := c.writable.Connect(ctx); err == nil {
		_ = first.Close() // it has run no transaction
		return writable, nil
	}
	return first, nil
}
