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

// startShop starts a server that syncs, with a table.
func startShop(ctx context.Context, env *environment, start starter) (*sql.DB, error) {
	server, err := start()
	if err != nil {
		return nil, err
	}
	env.cleanup(func() { _ = server.Stop() }) // its directory may stay
	admin, err := sql.Open("mysql", server.TCP(""))
	if err != nil {
		return nil, err
	}
	defer admin.Close()
	if _, err := admin.ExecContext(ctx, `CREATE DATABASE shop`); err != nil {
		return nil, err
	}
	if _, err := admin.ExecContext(ctx, `CREATE TABLE shop.payment (id bigint AUTO_INCREMENT PRIMARY KEY, invoice bigint, amount bigint)`); err != nil {
		return nil, err
	}
	return sql.Open("mysql", server.TCP("shop"))
}

// onServer pairs a plain transaction with the guarded write that openGate returns.
func onServer(start starter, openGate func(context.Context, *sql.DB) (pair, error)) func(context.Context, *environment) (pair, error) {
	return func(ctx context.Context, env *environment) (pair, error) {
		db, err := startShop(ctx, env, start)
		if err != nil {
			return pair{}, err
		}
		env.cleanup(func() { db.Close() })
		p, err := openGate(ctx, db)
		p.plain = plainly(db, mysqlInsert)
		return p, err
	}
}

func mysqlWrite(ctx context.Context, db *sql.DB) (pair, error) {
	if err := sqlgate.InstallMySQL(ctx, db); err != nil {
		return pair{}, err
	}
	g, err := sqlgate.NewMySQL(ctx, db, sqlgate.Config{Lock: lock, Logger: quiet, Bound: time.Minute})
	write := func(ctx context.Context) error {
		return g.Do(ctx, held, nil, func(ctx context.Context, tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, mysqlInsert, 7, 120)
			return err
		})
	}
	return pair{gate: g, guarded: write}, err
}

func mariaDBWrite(ctx context.Context, db *sql.DB) (pair, error) {
	g, err := sqlgate.NewMariaDB(ctx, db, sqlgate.Config{Lock: lock, Logger: quiet})
	write := func(ctx context.Context) error {
		return g.Do(ctx, held, nil, func(ctx context.Context, tx *sqlgate.MariaTx) error {
			_, err := tx.ExecContext(ctx, mysqlInsert, 7, 120)
			return err
		})
	}
	return pair{gate: g, guarded: write}, err
}
