//go:build integration

package sqlgate_test

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/gate/sqlgate/pgxgate"
	"holdfast/internal/testkit/testutil"
)

const insertIntoLedger = `INSERT INTO ledger (token, value) VALUES ($1, $2)`

var (
	errNoValue    = errors.New("the argument has no value")
	errOfFunction = errors.New("the function has failed")
)

// An execFunc executes a statement in either kind of transaction.
type execFunc func(ctx context.Context, text string, args ...any) error

type brokenValue struct{}

func (brokenValue) Value() (driver.Value, error) { return nil, errNoValue }

// driverFailures are statements that pgx refuses before it sends anything.
var driverFailures = map[string]func(context.Context, execFunc) error{
	"value": func(ctx context.Context, exec execFunc) error {
		return exec(ctx, insertIntoLedger, token(5).String(), brokenValue{})
	},
	"named argument": func(ctx context.Context, exec execFunc) error {
		return exec(ctx, `INSERT INTO ledger (token, value) VALUES (@token, @value)`, pgx.StrictNamedArgs{"token": "t"})
	},
	"context": func(ctx context.Context, exec execFunc) error {
		ctx, cancel := context.WithCancel(ctx)
		cancel()
		return exec(ctx, insertIntoLedger, token(5).String(), "cancelled")
	},
}

// sqlStatements are the ways to write through a [sql.Tx].
var sqlStatements = map[string]func(context.Context, *sql.Tx) error{
	"exec": func(ctx context.Context, tx *sql.Tx) error { return put(ctx, tx, 5, "exec") },
	"query": func(ctx context.Context, tx *sql.Tx) error {
		return tx.QueryRowContext(ctx, insertIntoLedger+` RETURNING value`, token(5).String(), "query").Scan(new(string))
	},
	"prepared": func(ctx context.Context, tx *sql.Tx) error {
		statement, err := tx.PrepareContext(ctx, insertIntoLedger)
		if err != nil {
			return err
		}
		defer statement.Close()
		_, err = statement.ExecContext(ctx, token(5).String(), "prepared")
		return err
	},
}

// bothPgxGates returns blocks that call first, ignore its error, and then try each way to write.
func bothPgxGates(s *pgShop, native *pgxgate.Gate, first func(context.Context, execFunc)) map[string]func() error {
	armedAt(s.gate, token(5)) // unless a newer token is the mark
	blocks := map[string]func() error{}
	for name, write := range sqlStatements {
		blocks["database/sql, "+name] = func() error {
			return s.gate.Do(s.Context(), token(5), nil, func(ctx context.Context, tx *sql.Tx) error {
				first(ctx, func(ctx context.Context, text string, args ...any) error {
					_, err := tx.ExecContext(ctx, text, args...)
					return err
				})
				return write(ctx, tx)
			})
		}
	}
	for name, write := range pgxStatements(token(5).String()) {
		blocks["pgx, "+name] = func() error {
			return native.Do(s.Context(), token(5), pgx.TxOptions{}, func(ctx context.Context, tx *pgxgate.Tx) error {
				first(ctx, func(ctx context.Context, text string, args ...any) error {
					_, err := tx.Exec(ctx, text, args...)
					return err
				})
				return write(ctx, tx)
			})
		}
	}
	return blocks
}

// BEGIN travels with the first statement. When the driver refused that statement, the gate
// took the transaction as begun, and the next statement committed by itself.
func TestPgxFirstStatementFailsInTheDriver(t *testing.T) {
	for _, mode := range []string{"cache_statement", "exec", "simple_protocol"} {
		t.Run(mode, func(t *testing.T) {
			s := newPGShop(t, "&default_query_exec_mode="+mode).byPgx()
			s.native = newPool(t, s.dsn)
			native := testutil.Must(openNative(t, s.pgResource, s.config()))(t).native
			for _, stale := range []bool{false, true} {
				if stale {
					testutil.Check(t, s.another(s.pools[1]).Arm(t.Context(), token(6)))
				}
				for cause, fail := range driverFailures {
					blocks := bothPgxGates(s, native, func(ctx context.Context, exec execFunc) {
						if fail(ctx, exec) == nil {
							t.Errorf("%s: the first statement succeeded", cause)
						}
					})
					for name, block := range blocks {
						err := block()
						written := len(s.Ledger(s))
						if (err == nil) != (written > 0) || stale != (fence.KindOf(err) == fence.KindStale) {
							t.Errorf("%s, %s, stale=%t: Do wrote %d rows and returned %v", cause, name, stale, written, err)
						}
						s.exec(`DELETE FROM ledger`)
					}
				}
			}
		})
	}
}

// After the function's own ROLLBACK, its next statement committed by itself.
func TestPgxRefusesStatementsAfterARollback(t *testing.T) {
	s, native := newPgxShop(t)
	blocks := bothPgxGates(s.byPgx(), native, func(ctx context.Context, exec execFunc) {
		testutil.Check(t, exec(ctx, `ROLLBACK`))
	})
	for name, block := range blocks {
		if err := block(); !errors.Is(err, sqlgate.ErrTransaction) {
			t.Errorf("%s: Do returned %v; want ErrTransaction", name, err)
		}
	}
	outer := testutil.Must(s.native.Begin(t.Context()))(t)
	err := native.DoTx(t.Context(), outer, token(5), func(ctx context.Context, tx *pgxgate.Tx) error {
		testutil.Check(t, outer.Rollback(ctx))
		_, err := tx.Exec(ctx, insertIntoLedger, token(5).String(), "after the rollback")
		return err
	})
	if !errors.Is(err, pgx.ErrTxClosed) {
		t.Errorf("DoTx returned %v; want ErrTxClosed", err)
	}
	s.wantValues()
}

type pgxBlock func(fn func(context.Context, *pgxgate.Tx) error) error

// forEachPgxBlock runs test with Do and with DoTx, each on an armed gate of its own.
func forEachPgxBlock(t *testing.T, test func(*testing.T, *pgShop, *pgxgate.Gate, pgxBlock)) {
	for _, method := range []string{"Do", "DoTx"} {
		t.Run(method, func(t *testing.T) {
			s, g := newPgxShop(t)
			testutil.Check(t, g.Arm(t.Context(), token(5)))
			test(t, s, g, func(fn func(context.Context, *pgxgate.Tx) error) error {
				if method == "Do" {
					return g.Do(t.Context(), token(5), pgx.TxOptions{}, fn)
				}
				return g.DoTx(t.Context(), testutil.Must(s.native.Begin(t.Context()))(t), token(5), fn)
			})
		})
	}
}

// A Tx kept its connection after the block, so its statements committed by themselves.
func TestPgxTxIsClosedAfterItsBlock(t *testing.T) {
	endings := map[string]func(context.Context, *pgxgate.Tx) error{
		"success":       func(ctx context.Context, tx *pgxgate.Tx) error { return tx.QueryRow(ctx, `SELECT 1`).Scan(new(int)) },
		"no statements": func(context.Context, *pgxgate.Tx) error { return nil },
		"error":         func(context.Context, *pgxgate.Tx) error { return errOfFunction },
		"panic":         func(context.Context, *pgxgate.Tx) error { panic(errOfFunction) },
	}
	forEachPgxBlock(t, func(t *testing.T, s *pgShop, g *pgxgate.Gate, block pgxBlock) {
		kept := map[string]*pgxgate.Tx{}
		for name, end := range endings {
			func() {
				defer func() { _ = recover() }()
				_ = block(func(ctx context.Context, tx *pgxgate.Tx) error {
					kept[name] = tx
					return end(ctx, tx)
				})
			}()
		}
		testutil.Check(t, s.gate.Arm(t.Context(), token(6)))
		uses := pgxStatements(token(5).String())
		uses["carry"] = func(ctx context.Context, tx *pgxgate.Tx) error { return g.Carry(ctx, tx, token(6)) }
		for ending := range endings {
			for name, use := range uses {
				if err := use(t.Context(), kept[ending]); !errors.Is(err, pgx.ErrTxClosed) {
					t.Errorf("%s after %s returned %v; want ErrTxClosed", name, ending, err)
				}
			}
		}
		s.wantValues()
	})
}

func TestPgxResultsAreClosedAfterTheirBlock(t *testing.T) {
	forEachPgxBlock(t, func(t *testing.T, s *pgShop, _ *pgxgate.Gate, block pgxBlock) {
		var rows pgx.Rows
		_ = block(func(ctx context.Context, tx *pgxgate.Tx) error {
			rows, _ = tx.Query(ctx, insertIntoLedger+` RETURNING value`, token(5).String(), "rows")
			return errOfFunction
		})
		if rows.Next() || !errors.Is(rows.Err(), pgx.ErrTxClosed) {
			t.Errorf("the rows have the error %v; want ErrTxClosed", rows.Err())
		}
		rows.Close()

		var results pgx.BatchResults
		_ = block(func(ctx context.Context, tx *pgxgate.Tx) error {
			b := &pgx.Batch{}
			b.Queue(insertIntoLedger, token(5).String(), "batch")
			results = tx.SendBatch(ctx, b)
			return errOfFunction
		})
		_, execErr := results.Exec()
		_, queryErr := results.Query()
		for _, err := range []error{execErr, queryErr, results.QueryRow().Scan(), results.Close()} {
			if !errors.Is(err, pgx.ErrTxClosed) {
				t.Errorf("the batch's results returned %v; want ErrTxClosed", err)
			}
		}
		s.wantValues()
	})
}

// The results of a batch with a BEGIN, such as the gate's own, gave out a live pgx.Tx.
func TestPgxBatchGivesOutNoOpenTransaction(t *testing.T) {
	s, g := newPgxShop(t)
	for _, stale := range []bool{false, true} {
		if stale {
			testutil.Check(t, s.gate.Arm(t.Context(), token(6)))
		}
		var inner pgx.Tx
		_ = g.Do(t.Context(), armedAt(g, token(5)), pgx.TxOptions{}, func(ctx context.Context, tx *pgxgate.Tx) error {
			b := &pgx.Batch{}
			b.BeginTx(pgx.TxOptions{})
			results := tx.SendBatch(ctx, b)
			inner = results.Tx()
			return results.Close()
		})
		if inner == nil {
			t.Fatalf("stale=%t: a batch with BEGIN has no transaction", stale)
		}
		_, execErr := inner.Exec(t.Context(), insertIntoLedger, token(5).String(), "late")
		_, nestedErr := inner.Begin(t.Context())
		objects := inner.LargeObjects()
		_, objectErr := objects.Create(t.Context(), 0)
		for _, err := range []error{execErr, nestedErr, objectErr} {
			if !errors.Is(err, pgx.ErrTxClosed) {
				t.Errorf("stale=%t: the batch's transaction returned %v; want ErrTxClosed", stale, err)
			}
		}
	}
	s.wantValues()
}

// A batch's transaction is the only way to pgx's savepoints and large objects inside a block.
func TestPgxBatchTransactionWorksInsideItsBlock(t *testing.T) {
	forEachPgxBlock(t, func(t *testing.T, s *pgShop, _ *pgxgate.Gate, block pgxBlock) {
		for _, result := range []error{errOfFunction, nil} {
			var objects pgx.LargeObjects
			err := block(func(ctx context.Context, tx *pgxgate.Tx) error {
				b := &pgx.Batch{}
				b.BeginTx(pgx.TxOptions{})
				b.Queue(insertIntoLedger, token(5).String(), "batch")
				results := tx.SendBatch(ctx, b)
				testutil.Check(t, results.Close())
				inner := results.Tx()
				savepoint := testutil.Must(inner.Begin(ctx))(t)
				testutil.Must(savepoint.Exec(ctx, insertIntoLedger, token(5).String(), "undone"))(t)
				testutil.Check(t, savepoint.Rollback(ctx))
				testutil.Must(inner.Exec(ctx, insertIntoLedger, token(5).String(), "inner"))(t)
				objects = inner.LargeObjects()
				testutil.Must(objects.Create(ctx, 0))(t)
				return result
			})
			if !errors.Is(err, result) {
				t.Errorf("the block returned %v; want %v", err, result)
			}
			if _, err := objects.Create(t.Context(), 0); !errors.Is(err, pgx.ErrTxClosed) {
				t.Errorf("a large object after the block returned %v; want ErrTxClosed", err)
			}
		}
		s.wantValues("batch", "inner")
	})
}

// pausingRewriter stops a statement inside the driver, before it is sent.
type pausingRewriter struct {
	reached chan<- struct{}
	resume  <-chan struct{}
}

func (p pausingRewriter) RewriteQuery(_ context.Context, _ *pgx.Conn, text string, args []any) (string, []any, error) {
	close(p.reached)
	<-p.resume
	return text, args, nil
}

// A statement that another goroutine had begun was sent after the end of the transaction.
func TestPgxStatementThatOutlastsItsBlock(t *testing.T) {
	for _, result := range []error{nil, errOfFunction} {
		t.Run(fmt.Sprint(result), func(t *testing.T) {
			t.Parallel() // Do waits a second for the paused statement
			forEachPgxBlock(t, func(t *testing.T, s *pgShop, _ *pgxgate.Gate, block pgxBlock) {
				reached := make(chan struct{})
				resume := make(chan struct{})
				late := make(chan error)
				err := block(func(ctx context.Context, tx *pgxgate.Tx) error {
					testutil.Must(tx.Exec(ctx, insertIntoLedger, token(5).String(), "first"))(t)
					go func() {
						_, err := tx.Exec(ctx, insertIntoLedger, pausingRewriter{reached, resume}, token(5).String(), "late")
						late <- err
					}()
					<-reached
					return result
				})
				if want := cmp.Or(result, sqlgate.ErrTransaction); !errors.Is(err, want) {
					t.Errorf("the block returned %v; want %v", err, want)
				}
				close(resume)
				if <-late == nil {
					t.Error("the late statement succeeded")
				}
				s.wantValues()
			})
		})
	}
}

func TestPgxBlockDoesNotWaitForABlockedStatement(t *testing.T) {
	forEachPgxBlock(t, func(t *testing.T, s *pgShop, _ *pgxgate.Gate, block pgxBlock) {
		blocker := testutil.Must(s.db.BeginTx(t.Context(), nil))(t)
		defer func() { _ = blocker.Rollback() }()
		testutil.Must(blocker.Exec(`LOCK TABLE ledger`))(t)
		late := make(chan error)
		err := block(func(ctx context.Context, tx *pgxgate.Tx) error {
			go func() {
				late <- tx.QueryRow(ctx, insertIntoLedger+` RETURNING value`, token(5).String(), "late").Scan(new(string))
			}()
			s.await(`SELECT count(*) > 0 FROM pg_locks WHERE relation = 'ledger'::regclass AND NOT granted`)
			return errOfFunction
		})
		if !errors.Is(err, errOfFunction) {
			t.Errorf("the block returned %v; want the function's error", err)
		}
		if <-late == nil {
			t.Error("the blocked statement succeeded")
		}
		testutil.Check(t, blocker.Rollback())
		s.wantValues()
	})
}

// A tripCounter counts a batch as one statement, because it takes one round trip.
type tripCounter struct{ statementCounter }

func (c *tripCounter) TraceBatchStart(ctx context.Context, _ *pgx.Conn, _ pgx.TraceBatchStartData) context.Context {
	c.Add(1)
	return ctx
}

func (*tripCounter) TraceBatchQuery(context.Context, *pgx.Conn, pgx.TraceBatchQueryData) {}
func (*tripCounter) TraceBatchEnd(context.Context, *pgx.Conn, pgx.TraceBatchEndData)     {}

func TestPgxRoundTrips(t *testing.T) {
	s := newPGShop(t, "")
	var trips tripCounter
	config := testutil.Must(pgxpool.ParseConfig(s.dsn))(t)
	config.ConnConfig.Tracer = &trips
	s.native = testutil.Must(pgxpool.NewWithConfig(t.Context(), config))(t)
	t.Cleanup(s.native.Close)
	native := testutil.Must(openNative(t, s.pgResource, s.config()))(t).native
	db := stdlib.OpenDB(*config.ConnConfig)
	defer db.Close()
	s.gate = testutil.Must(pgxgate.NewPostgres(t.Context(), db, s.config()))(t)

	blocks := bothPgxGates(s, native, func(ctx context.Context, exec execFunc) {
		testutil.Check(t, exec(ctx, insertIntoLedger, token(5).String(), "first"))
	})
	for _, name := range []string{"database/sql, exec", "database/sql, query", "pgx, exec", "pgx, query", "pgx, batch"} {
		testutil.Check(t, blocks[name]()) // a gate judges its token only once
		trips.Store(0)
		testutil.Check(t, blocks[name]())
		if got := trips.Load(); got != 3 {
			t.Errorf("%s: two statements and a commit took %d round trips; want 3", name, got)
		}
	}
}
