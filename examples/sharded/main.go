// This example invoices orders in PostgreSQL. The orders are split into shards, which are spread
// over all running copies of the program. It needs the tables of schema.sql.
package main

import (
	"context"
	"database/sql"
	"errors"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/shard"
)

const group, shards = "orders", 8

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); ctx.Err() == nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	db, err := sql.Open("pgx", os.Getenv("DATABASE_URL"))
	if err != nil {
		return err
	}
	defer db.Close()
	db.SetMaxIdleConns(shards)
	gates := make([]*sqlgate.Postgres, shards)
	for index := range gates {
		gates[index], err = sqlgate.NewPostgres(ctx, db, sqlgate.Config{Lock: shard.Lock(group, shards, index)})
		if err != nil {
			return err
		}
	}

	client, err := cluster.DialEnv(ctx, &cluster.Options{Logger: slog.Default()}) // reads HOLDFAST_SERVER
	if err != nil {
		return err
	}
	defer client.Close(ctx)
	worker, err := shard.New(client, group, shards, &shard.Options{
		Gate: func(index int) holdfast.Gate { return gates[index] },
	})
	if err != nil {
		return err
	}
	return worker.Run(ctx, func(ctx context.Context, index int, grant *holdfast.Grant) error {
		for ctx.Err() == nil {
			err := invoiceNext(ctx, db, gates[index], index, grant.Token())
			if errors.Is(err, sql.ErrNoRows) {
				select {
				case <-time.After(time.Second):
				case <-ctx.Done():
				}
			} else if err != nil {
				return err // the worker logs it, and the shard is tried again
			}
		}
		return nil
	})
}

// invoiceNext invoices the oldest open order of a shard.
func invoiceNext(ctx context.Context, db *sql.DB, gate *sqlgate.Postgres, index int, token fence.Token) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second) // a database may stop answering
	defer cancel()
	var id int64
	err := db.QueryRowContext(ctx, `SELECT id FROM orders WHERE shard = $1 AND NOT invoiced ORDER BY id LIMIT 1`, index).Scan(&id)
	if err != nil {
		return err
	}
	// If the process is paused here, the shard's next owner invoices this order, and the gate refuses this write.
	return gate.Do(ctx, token, nil, func(ctx context.Context, tx *sql.Tx) error {
		if _, err := tx.ExecContext(ctx, `INSERT INTO invoices (order_id) VALUES ($1)`, id); err != nil {
			return err
		}
		_, err := tx.ExecContext(ctx, `UPDATE orders SET invoiced = true WHERE id = $1`, id)
		return err
	})
}
