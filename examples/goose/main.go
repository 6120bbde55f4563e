// This example migrates a PostgreSQL database with goose. Any number of copies may run it
// at once, and each exits when the database is up to date.
package main

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"log/slog"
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
		if ctx.Err() != nil || isMistake(err) {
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

// isMistake recognizes the usual errors that another attempt would only repeat.
func isMistake(err error) bool {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		// The classes of bad data, a violated constraint, a refused login, no database, and bad SQL.
		return slices.Contains([]string{"22", "23", "28", "3D", "42"}, e.Code[:2])
	}
	_, badDSN := errors.AsType[*pgconn.ParseConfigError](err)
	return badDSN || errors.Is(err, goose.ErrNoMigrations) || errors.Is(err, holdfast.ErrInvalid)
}
