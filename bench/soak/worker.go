package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"os"
	"sync"
	"time"

	"holdfast"
	"holdfast/engine/pglock"
	"holdfast/gate/sqlgate"
)

// The workers of the other languages have the same values, and do the same work.
const (
	addressVariable = "SOAK_DATABASE_URL"
	longHeld        = "nightly"
	ledger          = "ledger" // its keys wait for each other, and arm a gate
	ledgerKeys      = 5        // in each burst
	remember        = 7 * 24 * time.Hour
	patience        = 10 * time.Minute
)

var errDeclined = errors.New("the payment was declined")

func succeed(context.Context, *holdfast.Grant) error { return nil }
func decline(context.Context, *holdfast.Grant) error { return errDeclined }

// serveIfWorker does not return in the process of the Go worker.
func serveIfWorker() {
	if address := os.Getenv(addressVariable); address != "" {
		log.Fatal(serve(context.Background(), address))
	}
}

type worker struct {
	locker *holdfast.FencedLocker
	gate   *sqlgate.Postgres
}

func serve(ctx context.Context, address string) error {
	db, err := sql.Open("pgx", address+"&default_query_exec_mode=exec")
	if err != nil {
		return err
	}
	var w worker
	if w.gate, err = sqlgate.NewPostgres(ctx, db, sqlgate.Config{Lock: ledger}); err != nil {
		return err
	}
	if w.locker, err = pglock.Connect(ctx, address, nil); err != nil {
		return err
	}
	alive := holdfast.Alive(time.Minute, 3, func() error { return nil })
	nightly, err := w.locker.Acquire(ctx, longHeld, holdfast.MaxHold(400*24*time.Hour), alive, holdfast.UntilClose())
	if err != nil {
		return err
	}
	for {
		var first, count int
		if _, err := fmt.Scan(&first, &count); err != nil {
			return err
		}
		if err := errors.Join(w.burst(ctx, first, count), context.Cause(nightly.Context())); err != nil {
			return err
		}
		fmt.Println("ok")
	}
}

func (w worker) burst(ctx context.Context, first, count int) error {
	var calls sync.WaitGroup
	errs := make([]error, count+ledgerKeys)
	for i := range count {
		calls.Go(func() { errs[i] = w.order(ctx, first+i) })
	}
	for i := range ledgerKeys {
		calls.Go(func() {
			errs[count+i] = w.once(ctx, ledger, fmt.Sprint(first, "-", i), true, succeed, holdfast.Arm(w.gate))
		})
	}
	calls.Wait()
	return errors.Join(errs...)
}

func (w worker) order(ctx context.Context, number int) error {
	name := fmt.Sprint("order/", number)
	limit := holdfast.MaxHold(patience)
	switch number % 20 {
	case 0:
		if err := w.once(ctx, name, "charge", true, decline); !errors.Is(err, errDeclined) {
			return fmt.Errorf("%s was not declined: %v", name, err)
		}
		return w.once(ctx, name, "charge", true, succeed, holdfast.RetryFailed())
	case 1:
		return errors.Join(w.once(ctx, name, "charge", true, succeed), w.once(ctx, name, "charge", false, succeed))
	case 2:
		set := []holdfast.Want{holdfast.Named(name, limit), holdfast.Named(name + "/stock")}
		return w.locker.RunAll(ctx, set, func(context.Context, *holdfast.Set) error { return nil })
	case 3:
		return w.locker.Run(ctx, name, succeed, holdfast.WaitAtMost(0))
	}
	if number%2 == 0 {
		return w.once(ctx, name, "charge", true, succeed)
	}
	return w.locker.Run(ctx, name, succeed, limit, holdfast.WaitAtMost(patience))
}

func (w worker) once(ctx context.Context, name, key string, runs bool, work func(context.Context, *holdfast.Grant) error, opts ...holdfast.AcquireOption) error {
	opts = append(opts, holdfast.WaitAtMost(patience), holdfast.MaxHold(patience), holdfast.Remember(remember))
	result, err := w.locker.RunOnceFor(ctx, name, key, work, opts...)
	if err == nil && result.Ran != runs {
		return fmt.Errorf("%s: unexpected result: %v", name, result)
	}
	return err
}
