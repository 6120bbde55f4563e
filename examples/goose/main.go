// This example migrates a PostgreSQL database with goose. Any number of copies may run it
// at once, and each exits when the database is up to date or a migration has failed.
package main

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"flag"
	"io"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/pressly/goose/v3"

	"holdfast"
	"holdfast/adaptor/gooselock"
	"holdfast/engine/cluster"
	"holdfast/fence"
)

var (
	dsn = flag.String("dsn", "postgres:///postgres", "PostgreSQL database")
	dir = flag.String("dir", "migrations", "folder of the migrations")
	ttl = flag.Duration("ttl", holdfast.DefaultTTL, "session TTL")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	for {
		err := migrate(ctx)
		if err == nil {
			slog.Info("the database is up to date")
			return
		}
		slog.Error("migration failed", "error", err)
		if ctx.Err() != nil || !mayRetry(err) {
			os.Exit(1)
		}
		<-time.After(time.Second)
	}
}

func migrate(ctx context.Context) error {
	db, err := sql.Open("pgx", *dsn)
	if err != nil {
		return err
	}
	defer db.Close()
	client, err := cluster.DialEnv(ctx, &cluster.Options{TTL: *ttl, Logger: slog.Default()})
	if err != nil {
		return err
	}
	defer client.Close(ctx)

	config := gooselock.PostgresConfig{Lock: "migrations/shop"}
	provider, err := gooselock.NewPostgresProvider(ctx, client.Locker(), db, os.DirFS(*dir), config,
		goose.WithSlog(slog.Default()), goose.WithVerbose(true))
	if err != nil {
		return err
	}
	_, err = provider.Up(ctx)
	return err
}

// outages are the errors of a lock service or a database that is away or busy for a while.
var outages = []error{
	holdfast.ErrUnavailable, holdfast.ErrOverloaded, holdfast.ErrSessionLost, holdfast.ErrLost,
	holdfast.ErrSuperseded, holdfast.ErrReleasePending, fence.ErrUndrained,
	driver.ErrBadConn, pgconn.ErrConnClosed, io.EOF, io.ErrUnexpectedEOF, context.DeadlineExceeded,
}

// mayRetry reports whether err is a lost lock, or an outage that interrupted no migration.
func mayRetry(err error) bool {
	if errors.Is(err, gooselock.ErrLockLost) {
		return true
	}
	if _, failed := errors.AsType[*goose.PartialError](err); failed {
		return false // without a transaction, a part of the migration may have been applied
	}
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		// The classes of bad data, a violated constraint, a refused login, no database, and bad SQL.
		return !slices.Contains([]string{"22", "23", "28", "3D", "42"}, e.Code[:2])
	}
	_, network := errors.AsType[*net.OpError](err)
	_, connecting := errors.AsType[*pgconn.ConnectError](err)
	return network || connecting || slices.ContainsFunc(outages, func(outage error) bool { return errors.Is(err, outage) })
}
