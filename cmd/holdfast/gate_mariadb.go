package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/go-sql-driver/mysql"

	"holdfast/gate/sqlgate"
	"holdfast/lab/stage"
)

func openMariaDBGate(ctx context.Context, p gatePlace) (openGate, func(), error) {
	config, err := stage.ParseMariaDB(p.at)
	if err != nil {
		return nil, nil, usagef("--dsn: %w", err)
	}
	connector, err := mysql.NewConnector(config)
	if err != nil {
		return nil, nil, usagef("--dsn: %w", err)
	}
	db := sql.OpenDB(connector)
	var there bool
	err = db.QueryRowContext(ctx, `SELECT EXISTS (SELECT 1 FROM holdfast_gate WHERE lock_name = ?)`, p.lock).Scan(&there)
	const noSuchTable = 1146
	if refused, ok := errors.AsType[*mysql.MySQLError](err); ok && refused.Number == noSuchTable {
		err = nil
	}
	if err == nil && !there {
		err = fmt.Errorf("%w in database %s", errNoGate, config.DBName)
	}
	if err != nil {
		return nil, nil, errors.Join(err, db.Close())
	}
	g, err := sqlgate.NewMariaDB(ctx, db, sqlgate.Config{Lock: p.lock, Name: "mariadb", Slots: p.slots, AllowShared: true, Logger: quietly()})
	if err != nil {
		return nil, nil, errors.Join(err, db.Close())
	}
	return g, func() { db.Close() }, nil
}
