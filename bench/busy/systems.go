package main

import (
	"context"
	"database/sql"
	"fmt"
	"os/exec"
	"time"

	"holdfast"
	"holdfast/engine/pglock"
)

// An acquire takes a free lock.
type acquire func(ctx context.Context, lock string) (release func(context.Context) error, err error)

// A system prepares an empty database, which db and dsn both reach, for its locks.
type system func(ctx context.Context, db *sql.DB, dsn string) (take acquire, stop func(), err error)

// engine is this tree's Go client, on the functions that a holdfast command has installed. Without
// a command, the client installs its own.
func engine(command string) system {
	return func(ctx context.Context, db *sql.DB, dsn string) (acquire, func(), error) {
		if command != "" {
			output, err := exec.CommandContext(ctx, command, "engine", "install", "--engine", dsn).CombinedOutput()
			if err != nil {
				return nil, nil, fmt.Errorf("engine install: %w: %s", err, output)
			}
		}
		// No keepalive falls into the measurement.
		locker, err := pglock.New(ctx, db, &pglock.Options{Options: holdfast.Options{TTL: time.Hour}})
		if err != nil {
			return nil, nil, err
		}
		take := func(ctx context.Context, lock string) (func(context.Context) error, error) {
			grant, err := locker.Acquire(ctx, lock, holdfast.UntilClose())
			if err != nil {
				return nil, err
			}
			return func(ctx context.Context) error { return grant.Release(ctx) }, nil
		}
		return take, func() { _ = locker.Close(ctx) }, nil
	}
}

// openShedLock locks as ShedLock's JDBC provider does: it inserts a name that it has not seen, and
// otherwise updates the name's row.
func openShedLock(ctx context.Context, db *sql.DB, _ string) (acquire, func(), error) {
	const (
		create  = `CREATE TABLE shedlock (name varchar(64) PRIMARY KEY, lock_until timestamp NOT NULL, locked_at timestamp NOT NULL, locked_by varchar(255) NOT NULL)`
		insert  = `INSERT INTO shedlock VALUES ($1, now() + interval '1 h', now(), 'host')`
		update  = `UPDATE shedlock SET lock_until = now() + interval '1 h', locked_at = now(), locked_by = 'host' WHERE name = $1 AND lock_until <= now()`
		release = `UPDATE shedlock SET lock_until = now() WHERE name = $1 AND locked_by = 'host'`
	)
	seen := map[string]bool{}
	take := func(ctx context.Context, lock string) (func(context.Context) error, error) {
		statement := insert
		if seen[lock] {
			statement = update
		}
		seen[lock] = true
		_, err := db.ExecContext(ctx, statement, lock)
		return func(ctx context.Context) error {
			_, err := db.ExecContext(ctx, release, lock)
			return err
		}, err
	}
	_, err := db.ExecContext(ctx, create)
	return take, func() {}, err
}
