// This example runs two gocron jobs on any number of replicas. One bills each purchase once,
// and the other writes one report every five seconds.
package main

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/go-co-op/gocron/v2"
	_ "github.com/jackc/pgx/v5/stdlib"

	"holdfast"
	"holdfast/adaptor/gocronlock"
	"holdfast/engine/cluster"
	"holdfast/gate/sqlgate"
)

var (
	dsn = flag.String("dsn", "postgres:///postgres", "PostgreSQL database")
	ttl = flag.Duration("ttl", holdfast.DefaultTTL, "session TTL")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		slog.Error("stopped", "error", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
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

	scheduler, err := gocron.NewScheduler()
	if err != nil {
		return err
	}
	err = errors.Join(scheduleReport(ctx, scheduler, client.Locker(), db), scheduleBilling(ctx, scheduler, client.Locker(), db))
	if err != nil {
		return err
	}
	scheduler.Start()
	slog.Info("started")
	<-ctx.Done()
	return scheduler.Shutdown() // before the client closes, so that the jobs end under their locks
}

// scheduleReport adds a job that runs once for each occurrence, among all replicas.
func scheduleReport(ctx context.Context, scheduler gocron.Scheduler, locker *holdfast.FencedLocker, db *sql.DB) error {
	gate, err := sqlgate.NewPostgres(ctx, db, sqlgate.Config{Lock: "report"})
	if err != nil {
		return err
	}
	const period = 5 * time.Second
	_, err = scheduler.NewJob(gocron.CronJob("*/5 * * * * *", true), gocron.NewTask(func(ctx context.Context) {
		due := time.Now().UTC().Round(period) // the same on replicas whose clocks differ slightly
		report := func(ctx context.Context, g *holdfast.Grant) error {
			_, err := write(ctx, gate, g, `INSERT INTO report SELECT $1, count(*) FROM invoice`, due)
			return err
		}
		_, err := locker.RunOnceFor(ctx, "report", due.Format(time.RFC3339), report,
			holdfast.SkipRunning(), holdfast.Arm(gate), holdfast.WaitAtMost(period), holdfast.Remember(time.Hour))
		if err != nil {
			slog.Error("report failed", "due", due, "error", err) // gocron would drop a returned error
		}
	}))
	return err
}

// scheduleBilling adds a job that runs on one replica at a time, and does whatever work is left.
func scheduleBilling(ctx context.Context, scheduler gocron.Scheduler, locker *holdfast.FencedLocker, db *sql.DB) error {
	gate, err := sqlgate.NewPostgres(ctx, db, sqlgate.Config{Lock: "billing"})
	if err != nil {
		return err
	}
	jobs := gocronlock.Fenced(locker, holdfast.Arm(gate))
	bill := jobs.Task("billing", func(ctx context.Context, g *holdfast.Grant) error {
		for {
			billed, err := write(ctx, gate, g, `INSERT INTO invoice SELECT id FROM purchase
				WHERE NOT EXISTS (SELECT FROM invoice WHERE invoice.purchase = id) LIMIT 100`)
			if err != nil || billed == 0 {
				return err
			}
		}
	})
	_, err = scheduler.NewJob(gocron.DurationJob(time.Second), gocron.NewTask(bill),
		gocron.WithName("billing"), gocron.WithDistributedJobLocker(jobs)) // the job's name is its lock
	return err
}

// write commits a statement unless the grant is stale. Without its time limit, a replica whose
// database has stopped answering would keep the lock.
func write(ctx context.Context, gate *sqlgate.Postgres, g *holdfast.Grant, statement string, args ...any) (rows int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	err = gate.Do(ctx, g.Token(), nil, func(ctx context.Context, tx *sql.Tx) error {
		result, err := tx.ExecContext(ctx, statement, args...)
		if err == nil {
			rows, err = result.RowsAffected()
		}
		return err
	})
	return rows, err
}
