// Command gojob updates a row under a lock for the benchmark. See ../jobs.go. It is also
// built with the baseline's code, so it imports only released packages.
//
//	gojob holdfast|redis|advisory HOST:PORT LOCK DSN
//	gojob guard TABLE LOCK DSN
//
// The second form installs the gate's schema with a guard.
package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/redis/go-redis/v9"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/gate/sqlgate"
	"holdfast/gate/sqlgate/pgxgate"
)

const update = `UPDATE jobs SET runs = runs + 1 WHERE name = $1`

func main() {
	if len(os.Args) != 5 {
		log.Fatal("usage: gojob MODE HOST:PORT LOCK DSN")
	}
	if err := run(context.Background(), os.Args[1], os.Args[2], os.Args[3], os.Args[4]); err != nil {
		log.Fatal(err)
	}
}

type worker struct {
	pool *pgxpool.Pool
	lock string
}

func run(ctx context.Context, mode, target, lock, dsn string) error {
	pool, err := pgxpool.New(ctx, dsn)
	if err != nil {
		return err
	}
	w := worker{pool, lock}
	switch mode {
	case "guard":
		return sqlgate.GuardTable(ctx, stdlib.OpenDBFromPool(pool), sqlgate.Config{Lock: lock}, target)
	case "holdfast":
		return w.serveFenced(ctx, target)
	case "redis":
		return w.serveRedis(ctx, target)
	case "advisory":
		return serve(func() error { return w.transact(ctx, `SELECT pg_advisory_xact_lock(hashtext($1))`, update) })
	}
	return fmt.Errorf("unknown mode %q", mode)
}

func (w worker) serveFenced(ctx context.Context, address string) error {
	client, err := cluster.Dial(ctx, address, nil)
	if err != nil {
		return err
	}
	gate, err := pgxgate.New(ctx, w.pool, sqlgate.Config{Lock: w.lock})
	if err != nil {
		return err
	}
	write := func(ctx context.Context, grant *holdfast.Grant) error {
		return gate.Do(ctx, grant.Token(), pgx.TxOptions{}, func(ctx context.Context, tx *pgxgate.Tx) error {
			_, err := tx.Exec(ctx, update, w.lock)
			return err
		})
	}
	return serve(func() error { return client.Locker().Run(ctx, w.lock, write, holdfast.Arm(gate)) })
}

// serveRedis uses the usual lock for one server: SET NX, and a script that compares and deletes.
func (w worker) serveRedis(ctx context.Context, address string) error {
	client := redis.NewClient(&redis.Options{Addr: address})
	release := redis.NewScript(`if redis.call("GET", KEYS[1]) == ARGV[1] then return redis.call("DEL", KEYS[1]) end return false`)
	return serve(func() error {
		owner := rand.Text()
		if err := client.SetArgs(ctx, w.lock, owner, redis.SetArgs{Mode: "NX", TTL: 15 * time.Second}).Err(); err != nil {
			return err
		}
		err := w.transact(ctx, update)
		return errors.Join(err, release.Run(ctx, client, []string{w.lock}, owner).Err())
	})
}

func (w worker) transact(ctx context.Context, statements ...string) error {
	return pgx.BeginFunc(ctx, w.pool, func(tx pgx.Tx) error {
		for _, statement := range statements {
			if _, err := tx.Exec(ctx, statement, w.lock); err != nil {
				return err
			}
		}
		return nil
	})
}

func serve(job func() error) error {
	input := bufio.NewScanner(os.Stdin)
	for input.Scan() {
		duration, err := time.ParseDuration(input.Text() + "s")
		if err != nil {
			return err
		}
		jobs := 0
		for end := time.Now().Add(duration); time.Now().Before(end); jobs++ {
			if err := job(); err != nil {
				return err
			}
		}
		fmt.Println(jobs)
	}
	return input.Err()
}
