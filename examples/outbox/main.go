// This example relays a PostgreSQL outbox to a ledger. The outbox is split into shards
// by customer, and the shards are spread over all running copies of the program.
package main

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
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

const (
	group  = "outbox"
	shards = 8
)

var (
	servers = flag.String("server", "127.0.0.1:7433", "server addresses, separated by commas")
	dsn     = flag.String("dsn", "postgres:///postgres", "PostgreSQL database")
	ttl     = flag.Int("ttl", 15, "session TTL in seconds")
	delay   = flag.Duration("delay", time.Second, "time between reading a batch and writing it")
	produce = flag.Int("produce", 0, "create the tables, add this many events to the outbox, and exit")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx)
	stop()
	if err != nil && !errors.Is(err, context.Canceled) {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	db, err := sql.Open("pgx", *dsn)
	if err != nil {
		return err
	}
	defer db.Close()
	if *produce > 0 {
		return addEvents(ctx, db, *produce)
	}

	gates := make([]*sqlgate.Postgres, shards)
	for index := range gates {
		if gates[index], err = sqlgate.NewPostgres(ctx, db, sqlgate.Config{Lock: shard.Lock(group, shards, index)}); err != nil {
			return err
		}
	}
	client, err := cluster.Dial(ctx, *servers, &cluster.Options{TTL: time.Duration(*ttl) * time.Second, Label: "outbox relay"})
	if err != nil {
		return err
	}
	defer client.Close(ctx)

	worker, err := shard.New(client, group, shards, &shard.Options{
		Gate:   func(index int) holdfast.Gate { return gates[index] },
		Logger: slog.Default(),
	})
	if err != nil {
		return err
	}
	return worker.Run(ctx, func(ctx context.Context, index int, grant *holdfast.Grant) error {
		var err error
		for err == nil && ctx.Err() == nil {
			// A batch is finished even if the shard is moving. If the shard was lost
			// instead, the gate refuses the batch.
			err = relayBatch(context.WithoutCancel(ctx), db, gates[index], index, grant.Token())
		}
		if errors.Is(err, fence.ErrRefused) {
			fmt.Printf("shard %d: write refused\n", index)
		}
		return err
	})
}

// relayBatch moves the oldest events of one shard to the ledger.
func relayBatch(ctx context.Context, db *sql.DB, gate *sqlgate.Postgres, index int, token fence.Token) error {
	var count int
	var batch string
	err := db.QueryRowContext(ctx, `SELECT count(*), coalesce(json_agg(e), '[]')
		FROM (SELECT * FROM outbox WHERE shard = $1 ORDER BY id LIMIT 10) e`, index).Scan(&count, &batch)
	if err != nil {
		return err
	}
	if count > 0 {
		fmt.Printf("shard %d: relaying %d events\n", index, count)
	}
	// This stands in for real work. If the process is paused here, the next owner relays
	// the same events, and only the gate keeps them from being recorded twice.
	<-time.After(*delay)
	if count == 0 {
		return nil
	}
	return gate.Do(ctx, token, nil, func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, `WITH batch AS (SELECT * FROM json_populate_recordset(NULL::outbox, $1)),
			relayed AS (DELETE FROM outbox WHERE id IN (SELECT id FROM batch))
			INSERT INTO ledger SELECT id, shard, customer FROM batch`, batch)
		return err
	})
}

// addEvents plays the application, which needs no lock to add to the outbox.
func addEvents(ctx context.Context, db *sql.DB, count int) error {
	_, err := db.ExecContext(ctx, `
		CREATE TABLE IF NOT EXISTS outbox (id bigserial PRIMARY KEY, shard int NOT NULL, customer text NOT NULL);
		CREATE TABLE IF NOT EXISTS ledger (event bigint NOT NULL, shard int NOT NULL, customer text NOT NULL)`)
	if err != nil {
		return err
	}
	// PostgreSQL now refuses any row of the ledger without the current token of its shard.
	if err := sqlgate.GuardGroups(ctx, db, "", "ledger", fmt.Sprintf("%s/%d/{shard}", group, shards)); err != nil {
		return err
	}
	for i := range count {
		customer := fmt.Sprint("customer/", i%100)
		if _, err := db.ExecContext(ctx, `INSERT INTO outbox (shard, customer) VALUES ($1, $2)`, shard.Of(customer, shards), customer); err != nil {
			return err
		}
	}
	fmt.Println("added", count, "events")
	return nil
}
