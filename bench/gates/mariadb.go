package main

import (
	"context"
	"database/sql"
	"time"

	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/mariatest"
)

const mysqlInsert = `INSERT INTO payment (invoice, amount) VALUES (?, ?)`

// A starter starts MySQL or MariaDB.
type starter func(options ...string) (*mariatest.Server, error)

// startMySQL turns on the binary log, which is MySQL's default.
func startMySQL(options ...string) (*mariatest.Server, error) {
	return mariatest.StartMySQLOnDisk(append(options, "--log-bin=binlog")...)
}

// startShop starts a server that syncs, with a table. The caller calls stop.
func startShop(ctx context.Context, start starter) (dsn string, stop func(), err error) {
	server, err := start()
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

// onServer pairs a plain transaction with the write that openGate returns.
func onServer(start starter, openGate func(context.Context, *sql.DB) (func(context.Context) error, error)) func(context.Context, string) (pair, error) {
	return func(ctx context.Context, _ string) (pair, error) {
		dsn, stop, err := startShop(ctx, start)
		if err != nil {
			return pair{}, err
		}
		db, err := sql.Open("mysql", dsn)
		if err != nil {
			stop()
			return pair{}, err
		}
		closeAll := func() { db.Close(); stop() }
		guarded, err := openGate(ctx, db)
		if err != nil {
			closeAll()
			return pair{}, err
		}
		plain := func(ctx context.Context) error {
			tx, err := db.BeginTx(ctx, nil)
			if err != nil {
				return err
			}
			defer tx.Rollback() // ErrTxDone after a commit
			if _, err := tx.ExecContext(ctx, mysqlInsert, 7, 120); err != nil {
				return err
			}
			return tx.Commit()
		}
		return pair{plain: plain, guarded: guarded, close: closeAll}, nil
	}
}

func mysqlWrite(ctx context.Context, db *sql.DB) (func(context.Context) error, error) {
	g, err := sqlgate.NewMySQL(ctx, db, sqlgate.Config{Lock: lock, Logger: quiet, Bound: time.Minute})
	return func(ctx context.Context) error {
		return g.Do(ctx, held, nil, func(ctx context.Context, tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, mysqlInsert, 7, 120)
			return err
		})
	}, err
}

func mariaDBWrite(ctx context.Context, db *sql.DB) (func(context.Context) error, error) {
	g, err := sqlgate.NewMariaDB(ctx, db, sqlgate.Config{Lock: lock, Logger: quiet})
	return func(ctx context.Context) error {
		return g.Do(ctx, held, nil, func(ctx context.Context, tx *sqlgate.MariaTx) error {
			_, err := tx.ExecContext(ctx, mysqlInsert, 7, 120)
			return err
		})
	}, err
}
