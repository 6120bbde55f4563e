package main

import (
	"context"
	"database/sql"

	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/mariatest"
)

// startMariaDB starts a server that syncs, with a table. The caller calls stop.
func startMariaDB(ctx context.Context) (dsn string, stop func(), err error) {
	server, err := mariatest.StartOnDisk()
	if err != nil {
		return "", nil, err
	}
	stop = func() { _ = server.Stop() } // its directory may stay
	db, err := sql.Open("mysql", server.TCP(""))
	if err == nil {
		defer db.Close()
		_, err = db.ExecContext(ctx, `CREATE DATABASE shop`)
	}
	if err == nil {
		_, err = db.ExecContext(ctx, `CREATE TABLE shop.payment (id bigint AUTO_INCREMENT PRIMARY KEY, invoice bigint, amount bigint)`)
	}
	if err != nil {
		stop()
		return "", nil, err
	}
	return server.TCP("shop"), stop, nil
}

func openMariaDB(ctx context.Context, _ string) (pair, error) {
	dsn, stop, err := startMariaDB(ctx)
	if err != nil {
		return pair{}, err
	}
	db, err := sql.Open("mysql", dsn)
	if err != nil {
		stop()
		return pair{}, err
	}
	closeAll := func() { db.Close(); stop() }
	g, err := sqlgate.NewMariaDB(ctx, db, sqlgate.Config{Lock: lock, Logger: quiet})
	if err != nil {
		closeAll()
		return pair{}, err
	}
	const insert = `INSERT INTO payment (invoice, amount) VALUES (?, ?)`
	return pair{
		plain: func(ctx context.Context) error {
			tx, err := db.BeginTx(ctx, nil)
			if err != nil {
				return err
			}
			defer tx.Rollback() // ErrTxDone after a commit
			if _, err := tx.ExecContext(ctx, insert, 7, 120); err != nil {
				return err
			}
			return tx.Commit()
		},
		guarded: func(ctx context.Context) error {
			return g.Do(ctx, held, nil, func(ctx context.Context, tx *sqlgate.MariaTx) error {
				_, err := tx.ExecContext(ctx, insert, 7, 120)
				return err
			})
		},
		close: closeAll,
	}, nil
}
