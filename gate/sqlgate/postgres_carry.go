package sqlgate

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"

	"holdfast/fence"
)

// Carry adds t to a transaction of another gate's [Postgres.Do] on the same database. The
// transaction then commits only if t is current too. Use it for each further lock of a
// lock set, also one that guards only a read. Guarded tables check a statement against the
// token that was carried last, so write the rows of one lock at a time.
//
// Arm the gate with t before the transaction. A stale token gives a [*fence.StaleError],
// from Carry or from Do. After an error from Carry, the transaction cannot commit.
//
// In Do and [Postgres.DoTx], both rules also hold after a rollback to a savepoint. In any
// other transaction that rollback would undo Carry, so it logs a warning inside a savepoint.
//
// If t is not armed, or tx is not a transaction of Do or DoTx, Carry calls the SQL
// function holdfast_carry, which needs an installed guard. [RefusalKind] classifies the
// error of a commit that the gate does not make.
func (g *Postgres) Carry(ctx context.Context, tx *sql.Tx, t fence.Token) error {
	if tx == nil {
		return errors.New("sqlgate: Carry called with a nil transaction")
	}
	var s Script
	if carried, ok := transactions.Load(tx); ok {
		s.carried = carried.(*carriedTokens)
	}
	return g.CarryThrough(ctx, s, t, rowQuery(tx))
}

// CarryThrough is like Carry for the transaction that [Postgres.Through] runs with s. query
// must run its statements in that transaction, and [Script.Recheck] must be called before
// its commit.
func (g *Postgres) CarryThrough(ctx context.Context, s Script, t fence.Token, query RowQuery) error {
	err := g.carry(ctx, s.carried, t, query)
	if err != nil {
		// This statement fails, so the transaction cannot commit even if the caller ignores err.
		bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), g.bound)
		defer cancel()
		_ = query(bounded, g.sql.abort, nil, new(string))
		if s.carried != nil {
			s.carried.fail(err)
		}
	}
	g.tell(ctx, fence.ToWrite, t, err)
	return err
}

// carry uses only the transaction's connection. If it took another, a pool full of
// transactions would deadlock.
func (g *Postgres) carry(ctx context.Context, carried *carriedTokens, t fence.Token, query RowQuery) error {
	if err := t.Validate(); err != nil {
		return fmt.Errorf("gate %s: %w", g.guard.Gate, err)
	}
	verdict, r, err := g.judgeBy(ctx, query, t, fence.ToWrite)
	c := carriedToken{gate: g, token: t}
	switch {
	case err != nil:
		return err
	case verdict == fence.Accept && carried != nil:
		// Unlike holdfast_carry, this follows the gate's Slots and AllowShared.
		c.text, c.args = g.sql.carry, []any{g.guard.Lock, t.Domain.String(), int64(t.Slot), r.seen.String(), t.String()}
	case r.guarded:
		c.text, c.args = g.sql.carryByGuard, []any{t.String(), milliseconds(g.bound / 2)}
	case carried != nil:
		err = errors.New("the gate is not armed with it: arm it before the transaction")
	default:
		err = errors.New("the transaction is not one of Do, and the schema has no guard that could check the token")
	}
	if err == nil {
		err = query(ctx, c.text, c.args, new(string))
	}
	if err == nil && carried == nil {
		if err = checkOutermost(ctx, query); errors.Is(err, errInSavepoint) {
			g.log.WarnContext(ctx, "a rollback to the open savepoint would remove this token's check: call Carry before the savepoint, or use DoTx",
				"gate", g.guard.Gate, "lock", g.guard.Lock)
			err = nil
		}
	}
	if err != nil {
		return fmt.Errorf("gate %s: cannot carry token %d: %w", g.guard.Gate, t.Number, err)
	}
	if carried != nil {
		carried.add(c)
	}
	return nil
}

// Recheck queues the check of every carried token again, because a rollback to a savepoint
// may have discarded it, and fails if a Carry has failed. The function given to
// [Postgres.Through] calls it in the transaction, after the user's function has succeeded,
// and treats its error as that function's. It sends nothing if no token was carried.
func (s Script) Recheck(ctx context.Context, query RowQuery) error {
	if s.carried == nil {
		return nil
	}
	if err := s.carried.failure(); err != nil {
		return fmt.Errorf("%w: Carry failed, and the function did not return that error: %w", ErrTransaction, err)
	}
	for _, c := range s.carried.list() {
		if err := query(ctx, c.text, c.args, new(string)); err != nil {
			s.carried.recheckFailed = true
			return err
		}
	}
	return nil
}

// transactions maps the *sql.Tx of each running function of Do to its *carriedTokens. A
// context could not do that, because the function may give Carry any context.
var transactions sync.Map

// carriedTokens lists the tokens that Carry has added to one transaction.
type carriedTokens struct {
	mu     sync.Mutex
	tokens []carriedToken
	failed error // of the first Carry that failed

	recheckFailed bool // used only by the goroutine of Through
}

type carriedToken struct {
	gate  *Postgres
	token fence.Token
	text  string // the statement that queues its check
	args  []any
}

func (c *carriedTokens) add(t carriedToken) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tokens = append(c.tokens, t)
}

func (c *carriedTokens) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failed = cmp.Or(c.failed, err)
}

func (c *carriedTokens) failure() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.failed
}

func (c *carriedTokens) list() []carriedToken {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.tokens
}

// track returns fn, with its transaction known to Carry while it runs, followed by Recheck.
func (s Script) track(fn func(context.Context, *sql.Tx) error) func(context.Context, *sql.Tx) error {
	return func(ctx context.Context, tx *sql.Tx) error {
		transactions.Store(tx, s.carried)
		defer transactions.Delete(tx)
		if err := fn(ctx, tx); err != nil {
			return err
		}
		return s.Recheck(ctx, rowQuery(tx))
	}
}

// explainCarried returns the refusal of a carried token if the server ended the
// transaction and that token is now stale. Otherwise it returns err, the result of explain.
func (g *Postgres) explainCarried(ctx context.Context, carried []carriedToken, end Ending, err error) error {
	switch {
	case len(carried) == 0 || err == nil || errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, ErrTransaction) && !errors.Is(err, ErrAborted):
		return err // it may have been committed
	case errors.Is(err, fence.ErrRefused) || errors.Is(end.Err, fence.ErrRefused):
		return err
	case end.At == Working && !end.Lost && !ofTransaction(end.Err) && RefusalKind(end.Err) != fence.KindStale:
		return err // the function's own error
	}
	bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), g.bound)
	defer cancel()
	for _, c := range carried {
		if _, _, refusal := c.gate.judge(bounded, g.db, c.token, fence.ToWrite); errors.Is(refusal, fence.ErrRefused) {
			c.gate.tell(ctx, fence.ToWrite, c.token, refusal)
			return &notOurs{fmt.Errorf("%w (the transaction was ended: %w)", refusal, end.Err)}
		}
	}
	return err
}
