package main

import (
	"context"
	"database/sql"
	"errors"
	"path/filepath"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "modernc.org/sqlite" // the driver "sqlite"

	"holdfast/gate/sqlgate"
	"holdfast/gate/sqlgate/pgxgate"
	"holdfast/internal/testkit/pgtest"
)

const insert = `INSERT INTO payment (invoice, amount) VALUES ($1, $2)`

// plainly inserts a row in a transaction.
func plainly(db *sql.DB, insert string) func(context.Context) error {
	return func(ctx context.Context) error {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		if _, err := tx.ExecContext(ctx, insert, 7, 120); err != nil {
			return errors.Join(err, tx.Rollback())
		}
		return tx.Commit()
	}
}

func openSQLite(ctx context.Context, env *environment) (pair, error) {
	db, err := sql.Open("sqlite", "file:"+filepath.Join(env.dir, "shop.db")+"?_pragma=journal_mode(WAL)")
	if err != nil {
		return pair{}, err
	}
	env.cleanup(func() { db.Close() })
	if _, err := db.ExecContext(ctx, `CREATE TABLE payment (id INTEGER PRIMARY KEY, invoice INTEGER, amount INTEGER)`); err != nil {
		return pair{}, err
	}
	g, err := sqlgate.New(ctx, db, sqlgate.Config{Lock: lock, Dialect: sqlgate.SQLite, Logger: quiet})
	if err != nil {
		return pair{}, err
	}
	return pair{
		gate:  g,
		plain: plainly(db, insert),
		guarded: func(ctx context.Context) error {
			return g.Do(ctx, held, func(context.Context, *sqlgate.Snapshot) ([]sqlgate.Stmt, error) {
				return []sqlgate.Stmt{sqlgate.Exec(insert, 7, 120)}, nil
			})
		},
	}, nil
}

// startPostgres starts a server that syncs, with a table.
func startPostgres(ctx context.Context, env *environment) (db *sql.DB, dsn string, err error) {
	server, err := pgtest.StartOnDisk()
	if err != nil {
		return nil, "", err
	}
	env.cleanup(func() { _ = server.Stop() }) // its directory may stay
	dsn = server.TCP("postgres")
	if db, err = sql.Open("pgx", dsn); err != nil {
		return nil, "", err
	}
	env.cleanup(func() { db.Close() })
	_, err = db.ExecContext(ctx, `CREATE TABLE payment (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, invoice bigint, amount bigint)`)
	return db, dsn, err
}

// openPostgres is for the ways to have a gate for database/sql.
func openPostgres(newGate func(context.Context, *sql.DB, sqlgate.Config) (*sqlgate.Postgres, error)) func(context.Context, *environment) (pair, error) {
	return func(ctx context.Context, env *environment) (pair, error) {
		db, _, err := startPostgres(ctx, env)
		if err != nil {
			return pair{}, err
		}
		g, err := newGate(ctx, db, sqlgate.Config{Lock: lock, Logger: quiet})
		if err != nil {
			return pair{}, err
		}
		return pair{
			gate:  g,
			plain: plainly(db, insert),
			guarded: func(ctx context.Context) error {
				return g.Do(ctx, held, nil, func(ctx context.Context, tx *sql.Tx) error {
					_, err := tx.ExecContext(ctx, insert, 7, 120)
					return err
				})
			},
		}, nil
	}
}

func openPgx(ctx context.Context, env *environment) (pair, error) {
	_, dsn, err := startPostgres(ctx, env)
	if err != nil {
		return pair{}, err
	}
	pool, err := pgxpool.New(ctx, dsn)
	if err != nil {
		return pair{}, err
	}
	env.cleanup(pool.Close)
	g, err := pgxgate.New(ctx, pool, sqlgate.Config{Lock: lock, Logger: quiet})
	if err != nil {
		return pair{}, err
	}
	env.cleanup(func() { g.Close() })
	return pair{
		gate: g,
		plain: func(ctx context.Context) error {
			return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
				_, err := tx.Exec(ctx, insert, 7, 120)
				return err
			})
		},
		guarded: func(ctx context.Context) error {
			return g.Do(ctx, held, pgx.TxOptions{}, func(ctx context.Context, tx *pgxgate.Tx) error {
				_, err := tx.Exec(ctx, insert, 7, 120)
				return err
			})
		},
	}, nil
}
