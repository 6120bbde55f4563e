package postgres

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"holdfast/fence"
	"holdfast/gate/sqlgate/internal/core"
)

// The SQLSTATEs that the gate knows. Those that begin with Z are its own.
const (
	stateRefused    = "ZHF01" // raised by the check at the commit
	stateClosed     = "ZHF03" // by the first statement of a guarded transaction: look again
	stateAstray     = "22P02" // by the last one: the transaction is another
	stateNoToken    = "ZHF10" // by a guarded table
	stateNoLock     = "55P03"
	stateCancelled  = "57014" // among others by statement_timeout
	stateIdle       = "25P03" // idle_in_transaction_session_timeout
	stateFailed     = "25P02" // a statement before failed the transaction
	stateSerialize  = "40001"
	stateDeadlock   = "40P01"
	stateNoFunction = "42883"
	statePrivilege  = "42501"
)

// A codedError is an error that the server sent.
type codedError interface {
	error
	SQLState() string
}

// serverError returns the server's error in err's chain, or nil.
func serverError(err error) codedError {
	coded, _ := errors.AsType[codedError](err)
	return coded
}

// sqlState returns the code of a server's error, or "" if err is none.
func sqlState(err error) string {
	if coded := serverError(err); coded != nil {
		return coded.SQLState()
	}
	return ""
}

// hindered turns an error of having waited too long into one that wraps
// fence.ErrUndrained and says for whom. Others it returns as they are.
func (g *Gate) hindered(ctx context.Context, conn *sql.Conn, t fence.Token, err error, blockers func() []string) error {
	var by []string
	if blockers != nil {
		by = blockers()
	}
	if err == nil || fence.KindOf(err) != fence.KindNone {
		return err
	}
	if undrained := g.unevicted(t, err); undrained != nil {
		return undrained
	}
	switch sqlState(err) {
	case stateNoLock, stateCancelled, stateDeadlock:
	case core.StateStale:
		return cmp.Or(g.belowFloor(ctx, rowQuery(conn), t), err)
	default:
		if !errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
			return fmt.Errorf("gate %s: %w", g.Guard.Gate, err)
		}
	}
	if ctx.Err() != nil && !errors.Is(err, context.Cause(ctx)) {
		err = fmt.Errorf("%w: %w", context.Cause(ctx), err)
	}
	if errors.Is(err, core.ErrNoCommitReply) {
		return &fence.UndrainedError{Gate: g.Guard.Gate, Offered: t, By: "the server's disk or synchronous replication", Err: err}
	}
	if len(by) == 0 {
		by = []string{"an older transaction"}
	}
	who := strings.Join(by, " and ")
	if marks := g.holders(ctx, conn); marks != "" {
		who += ", most likely the holder of " + marks
	}
	return &fence.UndrainedError{Gate: g.Guard.Gate, Offered: t, By: who, Err: err}
}

// holders names the tokens that are in force. What a transaction has not
// committed nobody else sees, but with a lawful token it is one of these.
func (g *Gate) holders(ctx context.Context, conn *sql.Conn) string {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), min(g.Bound, time.Second))
	defer cancel()
	s, err := g.state(ctx, conn)
	if err != nil { // the connection may have gone with its deadline
		if s, err = g.state(ctx, g.DB); err != nil {
			return ""
		}
	}
	return core.DescribeMarks(s)
}

// watchBlockers asks, when session pid has waited for a while, who it waits
// for. The function that it returns ends that and gives the answer.
func (g *Gate) watchBlockers(ctx context.Context, pid int) func() []string {
	ctx, cancel := context.WithCancel(ctx)
	timer := time.NewTimer(g.patience(ctx) / 2)
	var all []string
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer timer.Stop()
		select {
		case <-timer.C:
			all, _ = g.blockers(ctx, pid) // what cannot be asked is not told
		case <-ctx.Done():
		}
	}()
	return sync.OnceValue(func() []string {
		cancel()
		<-done
		return all
	})
}

func (g *Gate) patience(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return time.Until(deadline)
	}
	return g.Bound
}

func (g *Gate) blockers(ctx context.Context, pid int) (all []string, err error) {
	rows, err := g.DB.QueryContext(ctx, `SELECT b.pid, coalesce(a.application_name, ''), coalesce(host(a.client_addr), ''), coalesce(a.state, ''),
	coalesce(extract(epoch FROM clock_timestamp() - a.state_change), 0)::float8,
	coalesce((SELECT p.gid FROM pg_locks AS l JOIN pg_prepared_xacts AS p ON p.transaction = l.transactionid WHERE l.pid = $1 AND NOT l.granted AND b.pid = 0 LIMIT 1), '')
FROM (SELECT DISTINCT unnest(pg_blocking_pids($1)) AS pid) AS b LEFT JOIN pg_stat_activity AS a ON a.pid = b.pid ORDER BY b.pid LIMIT 3`, pid)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var other int
		var name, host, state, prepared string
		var seconds float64
		if err := rows.Scan(&other, &name, &host, &state, &seconds, &prepared); err != nil {
			return nil, err
		}
		text := fmt.Sprintf("session %d", other)
		if other == 0 {
			text = fmt.Sprintf("the prepared transaction %q (COMMIT PREPARED or ROLLBACK PREPARED ends it)", prepared)
		}
		var more []string
		for _, m := range []string{name, host} {
			if m != "" {
				more = append(more, m)
			}
		}
		if state != "" {
			more = append(more, fmt.Sprintf("%s for %.1f s", state, seconds))
		}
		if len(more) > 0 {
			text += " (" + strings.Join(more, ", ") + ")"
		}
		all = append(all, text)
	}
	return all, rows.Err()
}
