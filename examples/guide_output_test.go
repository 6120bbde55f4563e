package examples

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"sync"
	"time"

	_ "modernc.org/sqlite"

	"holdfast"
	"holdfast/engine/memlock"
	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/lockertest"
)

// The manual quotes these examples with their output, and test/tidy compares both with the pages.

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// memoryLocker returns a locker whose lease outlasts an example.
func memoryLocker() *holdfast.FencedLocker {
	locker, err := memlock.New(nil).Locker(&holdfast.Options{TTL: time.Hour})
	check(err)
	return locker
}

func sendInvoices(context.Context, *holdfast.Grant) error {
	fmt.Println("sending the invoices")
	return nil
}

func Example_tryWithoutWaiting() {
	ctx := context.Background()
	locker := memoryLocker()
	defer lockertest.Close(locker)
	_, err := locker.Acquire(ctx, "invoices", holdfast.UntilClose())
	check(err)

	err = locker.Run(ctx, "invoices", sendInvoices, holdfast.WaitAtMost(0))
	if errors.Is(err, holdfast.ErrBusy) {
		fmt.Println("skipped, because the lock is held")
	} else if err != nil {
		log.Fatal(err)
	}
	// Output:
	// skipped, because the lock is held
}

func Example_runOnce() {
	ctx := context.Background()
	locker := memoryLocker()
	defer locker.Close(ctx)

	for range 2 {
		result, err := locker.RunOnceFor(ctx, "billing", "2027-01-31", sendInvoices, holdfast.WaitAtMost(10*time.Minute))
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(result)
	}
	// Output:
	// sending the invoices
	// ran
	// skipped: the key has already succeeded
}

// refresh waits up to wait for an efficiency lock. The deadline does not limit the job.
func refresh(ctx context.Context, locker *holdfast.EfficiencyLocker, wait time.Duration, job func(context.Context) error) error {
	waiting, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	hold, err := locker.Acquire(waiting, "prices")
	if err != nil {
		return err // matches holdfast.ErrBusy if the lock stayed busy
	}
	defer hold.Release(ctx)
	return job(hold.Context())
}

func Example_lockSet() {
	ctx := context.Background()
	locker := memoryLocker()
	defer locker.Close(ctx)

	transfer := func(from, to string) {
		wants := []holdfast.Want{holdfast.Named(from), holdfast.Named(to)}
		err := locker.RunAll(ctx, wants, func(ctx context.Context, s *holdfast.Set) error {
			fmt.Println("holding both accounts")
			return nil
		})
		if err != nil {
			log.Fatal(err)
		}
	}
	var transfers sync.WaitGroup
	transfers.Go(func() { transfer("account/7", "account/9") })
	transfers.Go(func() { transfer("account/9", "account/7") })
	transfers.Wait()
	// Output:
	// holding both accounts
	// holding both accounts
}

func Example_sqlite() {
	ctx := context.Background()
	locker := memoryLocker()
	defer locker.Close(ctx)
	dir, err := os.MkdirTemp("", "")
	check(err)
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "shop.db")

	db, err := sql.Open("sqlite", "file:"+path+"?_pragma=journal_mode(WAL)") // modernc.org/sqlite
	check(err)
	defer db.Close()
	_, err = db.ExecContext(ctx, `CREATE TABLE IF NOT EXISTS invoice (number INTEGER)`)
	check(err)
	gate, err := sqlgate.New(ctx, db, sqlgate.Config{Lock: "invoices", Dialect: sqlgate.SQLite})
	check(err)

	addInvoice := func(ctx context.Context, token fence.Token) error {
		return gate.Do(ctx, token, func(ctx context.Context, s *sqlgate.Snapshot) ([]sqlgate.Stmt, error) {
			var count int
			if err := s.QueryRow(ctx, `SELECT count(*) FROM invoice`).Scan(&count); err != nil {
				return nil, err
			}
			return []sqlgate.Stmt{sqlgate.Exec(`INSERT INTO invoice VALUES (?)`, count+1)}, nil
		})
	}
	var tokens []fence.Token
	for range 2 {
		err := locker.Run(ctx, "invoices", func(ctx context.Context, g *holdfast.Grant) error {
			tokens = append(tokens, g.Token())
			return addInvoice(ctx, g.Token())
		}, holdfast.Arm(gate), holdfast.WaitAtMost(time.Minute))
		fmt.Println("write:", err)
	}
	fmt.Println("late write:", addInvoice(ctx, tokens[0]))
	// Output:
	// write: <nil>
	// write: <nil>
	// late write: gate sqlgate: stale token: offered 1, already seen 2 (lock "invoices"): the grant was lost; stop, and acquire the lock again
}
