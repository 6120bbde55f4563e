package sqlgate

import (
	"context"

	"holdfast/fence"
	"holdfast/gate/sqlgate/internal/postgres"
)

// A Script holds the statements that the gate adds to a guarded transaction. It is
// for packages such as pgxgate that do not use database/sql; see [Postgres.Through].
type Script = postgres.Script

// A RowQuery runs a statement and scans its only row into dest.
type RowQuery = postgres.RowQuery

// A Transactor runs the guarded transaction of [Postgres.Do] on a dedicated
// connection, as described at [Postgres.Through].
type Transactor = postgres.Transactor

// A Stage is a part of a guarded transaction.
type Stage = postgres.Stage

// An Ending is the result of a guarded transaction.
type Ending = postgres.Ending

// An OpenTx is a transaction that another client library has begun. Once it has ended,
// its functions return [sql.ErrTxDone].
type OpenTx = postgres.OpenTx

// The stages, in their order.
const (
	Entering   = postgres.Entering   // until Enter has returned
	Working    = postgres.Working    // in the user's function
	Leaving    = postgres.Leaving    // in Leave
	Committing = postgres.Committing // once COMMIT may have reached the server
)

// Through is like Do for other client libraries. run must execute one transaction
// containing the Script's statements and the user's, and roll back after an error if
// possible. It is called at most once, after the gate is armed. Its result is
// translated, counted and reported as for Do.
func (g *Postgres) Through(ctx context.Context, t fence.Token, run func(ctx context.Context, s Script) Ending) error {
	return g.gate.Through(ctx, t, run)
}

// ThroughTx is like [Postgres.DoTx] for other client libraries. It sends the Script's
// statements itself. work runs the user's function and then [Script.Recheck].
func (g *Postgres) ThroughTx(ctx context.Context, tx OpenTx, t fence.Token, work func(ctx context.Context, s Script) error) error {
	return g.gate.ThroughTx(ctx, tx, t, work)
}

// CarryThrough is like Carry for the transaction that [Postgres.Through] runs with s. query
// must run its statements in that transaction, and [Script.Recheck] must be called before
// its commit.
func (g *Postgres) CarryThrough(ctx context.Context, s Script, t fence.Token, query RowQuery) error {
	return g.gate.CarryThrough(ctx, s, t, query)
}
