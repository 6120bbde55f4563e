// This example moves money between accounts in PostgreSQL, each of which has its own lock.
package main

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"syscall"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/fence"
	"holdfast/gate/sqlgate"
)

const accounts = 3

var (
	servers   = flag.String("server", "127.0.0.1:7433", "server addresses, separated by commas")
	dsn       = flag.String("dsn", "", "PostgreSQL connection string (required)")
	create    = flag.Bool("init", false, "create and guard the table example_account, then exit")
	ttl       = flag.Int("ttl", 15, "session TTL in seconds")
	transfers = flag.Int("transfers", 100, "number of transfers to attempt")
	work      = flag.Duration("work", time.Second, "time between reading and writing the balances")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	if *dsn == "" {
		return errors.New("no database: give --dsn postgres://USER@HOST/DATABASE")
	}
	db, err := sql.Open("pgx", *dsn)
	if err != nil {
		return err
	}
	defer db.Close()
	if *create {
		return createAccounts(ctx, db)
	}
	gates := make([]*sqlgate.Postgres, accounts)
	for id := range gates {
		if gates[id], err = sqlgate.NewPostgres(ctx, db, sqlgate.Config{Lock: fmt.Sprint("account/", id)}); err != nil {
			return err
		}
	}
	client, err := cluster.Dial(ctx, *servers, &cluster.Options{TTL: time.Duration(*ttl) * time.Second, Label: fmt.Sprint("transfers ", os.Getpid())})
	if err != nil {
		return err
	}
	defer client.Close(context.WithoutCancel(ctx))

	for range *transfers {
		ids := rand.Perm(accounts)
		from, to, amount := account{ids[0], gates[ids[0]]}, account{ids[1], gates[ids[1]]}, 1+rand.N(20)
		// Workers name the accounts in any order. Arm shuts out earlier holders before the read.
		wants := []holdfast.Want{
			holdfast.Named(from.gate.Lock(), holdfast.Arm(from.gate)),
			holdfast.Named(to.gate.Lock(), holdfast.Arm(to.gate)),
		}
		err := client.Locker().RunAll(ctx, wants, func(ctx context.Context, locks *holdfast.Set) error {
			return transfer(ctx, db, locks, from, to, amount)
		})
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, fence.ErrRefused):
			fmt.Println("write refused:", err)
		case err != nil:
			fmt.Println("failed:", err)
		}
	}
	return nil
}

// createAccounts also has the server refuse any write to an account without its token.
func createAccounts(ctx context.Context, db *sql.DB) error {
	if _, err := db.ExecContext(ctx, `CREATE TABLE example_account (id int PRIMARY KEY, balance int NOT NULL)`); err != nil {
		return err
	}
	if _, err := db.ExecContext(ctx, `INSERT INTO example_account SELECT generate_series(0, $1 - 1), 1000`, accounts); err != nil {
		return err
	}
	return sqlgate.GuardGroups(ctx, db, "", "example_account", "account/{id}")
}

type account struct {
	id   int
	gate *sqlgate.Postgres
}

// transfer reads both balances and later overwrites them, so only the locks and the gates
// keep the total right.
func transfer(ctx context.Context, db *sql.DB, locks *holdfast.Set, from, to account, amount int) error {
	const (
		read  = `SELECT a.balance, b.balance FROM example_account a, example_account b WHERE a.id = $1 AND b.id = $2`
		write = `UPDATE example_account SET balance = $2 WHERE id = $1`
	)
	var fromBalance, toBalance int
	if err := db.QueryRowContext(ctx, read, from.id, to.id).Scan(&fromBalance, &toBalance); err != nil {
		return err
	}
	fmt.Printf("holding accounts %d and %d\n", from.id, to.id)
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(*work): // stands in for real work; the process may pause here or later
	}
	// One transaction checks both tokens. Each statement writes under the one carried last.
	err := from.gate.Do(ctx, locks.Token(from.gate.Lock()), nil, func(ctx context.Context, tx *sql.Tx) error {
		if _, err := tx.ExecContext(ctx, write, from.id, fromBalance-amount); err != nil {
			return err
		}
		if err := to.gate.Carry(ctx, tx, locks.Token(to.gate.Lock())); err != nil {
			return err
		}
		_, err := tx.ExecContext(ctx, write, to.id, toBalance+amount)
		return err
	})
	if err == nil {
		fmt.Printf("moved %d from account %d to account %d\n", amount, from.id, to.id)
	}
	return err
}
