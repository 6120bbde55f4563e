// Command goholder is the Go contender of test_engine_takeovers.py, which describes its part.
package main

import (
	"bufio"
	"context"
	"log"
	"os"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"holdfast"
	"holdfast/engine/pglock"
	"holdfast/gate/sqlgate"
	"holdfast/gate/sqlgate/pgxgate"
)

func main() {
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		log.Print(hold(context.Background(), os.Getenv("DATABASE_URL"), os.Getenv("LOCK")))
		if _, err := os.Stdout.WriteString("\n"); err != nil {
			log.Fatal(err)
		}
	}
}

// hold takes the lock, and writes until a write fails. It ignores the end of its lease.
func hold(ctx context.Context, url, lock string) error {
	pool, err := pgxpool.New(ctx, url)
	if err != nil {
		return err
	}
	defer pool.Close()
	db := stdlib.OpenDBFromPool(pool)
	defer db.Close()
	gate, err := pgxgate.New(ctx, pool, sqlgate.Config{Lock: lock})
	if err != nil {
		return err
	}
	locker, err := pglock.New(ctx, db, &pglock.Options{Options: holdfast.Options{TTL: 2 * time.Second}})
	if err != nil {
		return err
	}
	defer locker.Close(ctx)
	grant, err := locker.Acquire(ctx, lock, holdfast.Arm(gate))
	pace := time.Tick(50 * time.Millisecond)
	for err == nil {
		err = gate.Do(ctx, grant.Token(), pgx.TxOptions{}, func(ctx context.Context, tx *pgxgate.Tx) error {
			_, err := tx.Exec(ctx, `INSERT INTO ledger VALUES ($1, $2, 'go')`, lock, grant.Token().Number)
			return err
		})
		<-pace
	}
	return err
}
