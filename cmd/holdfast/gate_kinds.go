package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"
	_ "modernc.org/sqlite" // the driver "sqlite"

	"holdfast/gate/filegate"
	"holdfast/gate/sqlgate"
)

func openSQLiteGate(ctx context.Context, p gatePlace) (openGate, func(), error) {
	if _, err := os.Stat(p.at); err != nil {
		return nil, nil, err
	}
	path, err := filepath.Abs(p.at)
	if err != nil {
		return nil, nil, err
	}
	place := url.URL{Path: path}
	db, err := sql.Open("sqlite", "file:"+place.EscapedPath()+"?mode=rw")
	if err != nil {
		return nil, nil, err
	}
	var there bool
	err = db.QueryRowContext(ctx, `SELECT EXISTS (SELECT 1 FROM main.holdfast_gate WHERE lock = ?)`, p.lock).Scan(&there)
	if err != nil && strings.Contains(err.Error(), "no such table") {
		err = nil
	}
	if err == nil && !there {
		err = fmt.Errorf("%w in %s", errNoGate, p.at)
	}
	if err != nil {
		return nil, nil, errors.Join(err, db.Close())
	}
	g, err := sqlgate.New(ctx, db, sqlgate.Config{Lock: p.lock, Dialect: sqlgate.SQLite, Name: "sqlite", Slots: p.slots, AllowShared: true, Logger: quietly()})
	if err != nil {
		return nil, nil, errors.Join(err, db.Close())
	}
	return g, func() { db.Close() }, nil
}

func openPostgresGate(ctx context.Context, p gatePlace) (openGate, func(), error) {
	config, err := pgx.ParseConfig(p.at)
	if err != nil {
		return nil, nil, usagef("--dsn: %w", err)
	}
	config.RuntimeParams["application_name"] = "holdfast gate"
	schema := p.schema
	if schema == "" {
		schema = sqlgate.DefaultSchema
	}
	db := stdlib.OpenDB(*config)
	var there bool
	err = db.QueryRowContext(ctx, `SELECT EXISTS (SELECT FROM `+pgx.Identifier{schema, "holdfast_gate"}.Sanitize()+` WHERE lock = $1)`, p.lock).Scan(&there)
	if refused, ok := errors.AsType[*pgconn.PgError](err); ok && (refused.Code == "42P01" || refused.Code == "3F000") {
		err = nil // no such table, or schema
	}
	if err == nil && !there {
		err = fmt.Errorf("%w in schema %s of database %s", errNoGate, schema, config.Database)
	}
	if err != nil {
		return nil, nil, errors.Join(err, db.Close())
	}
	g, err := sqlgate.NewPostgres(ctx, db, sqlgate.Config{Lock: p.lock, Schema: p.schema, Name: "postgres", Slots: p.slots, AllowShared: true, Logger: quietly()})
	if err != nil {
		return nil, nil, errors.Join(err, db.Close())
	}
	return g, func() { db.Close() }, nil
}

func openFileGate(ctx context.Context, p gatePlace) (openGate, func(), error) {
	path := p.at
	if whole, err := filepath.EvalSymlinks(path); err == nil {
		path = whole // the record is beside the file itself
	}
	room := filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".holdfast")
	if _, err := os.Stat(room); errors.Is(err, os.ErrNotExist) {
		return nil, nil, fmt.Errorf("%w beside %s", errNoGate, p.at)
	} else if err != nil {
		return nil, nil, err
	}
	g, err := filegate.New(ctx, filegate.Config{Path: p.at, Lock: p.lock, Name: "file", Slots: p.slots, AllowShared: true, TrustLocks: p.trust, Logger: quietly()})
	if err != nil {
		return nil, nil, err
	}
	return g, func() {}, nil
}
