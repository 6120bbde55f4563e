// Command goengine uses the PostgreSQL engine, or a lease in a table, for the benchmark. See
// ../worker.go. It is also built with the baseline's code, so it imports only released packages.
//
//	goengine engine|lease HOST:PORT LOCK CALLERS [locks|jobs|PERMITS]
package main

import (
	"bufio"
	"context"
	"database/sql"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/engine/pglock"
)

const (
	leaseConnections = 10
	permitTime       = 5 * time.Millisecond
	retryTime        = 10 * time.Millisecond

	takeSQL = `UPDATE lease SET lock_until = now() + interval '1 h', locked_at = now(), locked_by = 'host'
WHERE name = $1 AND lock_until <= now()`
	releaseSQL = `UPDATE lease SET lock_until = now() WHERE name = $1 AND locked_by = 'host'`
	isDoneSQL  = `SELECT EXISTS (SELECT FROM done WHERE name = $1 AND key = $2)`
	doneSQL    = `INSERT INTO done VALUES ($1, $2, now())`
)

// A workload says what the callers do.
type workload struct {
	url, prefix string
	hasKeys     bool
	permits     int // 0 for exclusive locks
}

// A step takes the lock of a caller, holds it, and releases it.
type step func(ctx context.Context, caller int, hold time.Duration) error

func main() {
	if len(os.Args) != 5 && len(os.Args) != 6 {
		log.Fatal("usage: goengine engine|lease HOST:PORT LOCK CALLERS [locks|jobs|PERMITS]")
	}
	w := workload{url: "postgres://postgres@" + os.Args[2] + "/postgres", prefix: os.Args[3]}
	if len(os.Args) == 6 {
		w.hasKeys = os.Args[5] == "jobs"
		w.permits, _ = strconv.Atoi(os.Args[5]) // the other workloads have none
	}
	callers, err := strconv.Atoi(os.Args[4])
	if err != nil {
		log.Fatal(err)
	}
	connect := w.onEngine
	if os.Args[1] == "lease" {
		connect = w.onLeases
	}
	do, err := connect()
	if err == nil {
		err = w.serve(do, callers)
	}
	if err != nil {
		log.Fatal(err)
	}
}

func (w workload) name(caller int) string { return w.prefix + "-" + strconv.Itoa(caller) }

func pause(d time.Duration) {
	if d > 0 {
		<-time.After(d)
	}
}

func (w workload) onEngine() (step, error) {
	locker, err := pglock.Connect(context.Background(), w.url, nil)
	if err != nil {
		return nil, err
	}
	permit, err := cluster.AcquireOptions{Limit: uint32(w.permits)}.Option()
	var keys atomic.Int64
	return func(ctx context.Context, caller int, hold time.Duration) error {
		work := func(context.Context, *holdfast.Grant) error {
			pause(hold)
			return nil
		}
		switch {
		case w.permits > 0:
			return locker.Run(ctx, w.prefix, work, permit)
		case w.hasKeys:
			_, err := locker.RunOnceFor(ctx, w.name(caller), strconv.FormatInt(keys.Add(1), 10), work)
			return err
		}
		return locker.Run(ctx, w.name(caller), work)
	}, err
}

// onLeases has a row for each permit. A caller polls one of them.
func (w workload) onLeases() (step, error) {
	db, err := sql.Open("pgx", w.url)
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(leaseConnections)
	db.SetMaxIdleConns(leaseConnections)
	var keys atomic.Int64
	return func(ctx context.Context, caller int, hold time.Duration) error {
		if w.permits > 0 {
			caller %= w.permits
		}
		for {
			result, err := db.ExecContext(ctx, takeSQL, w.name(caller))
			if err != nil {
				return err
			}
			if taken, _ := result.RowsAffected(); taken > 0 { // pgx always knows
				break
			}
			pause(retryTime)
		}
		pause(hold)
		if w.hasKeys {
			if err := runOnce(ctx, db, w.name(caller), strconv.FormatInt(keys.Add(1), 10)); err != nil {
				return err
			}
		}
		_, err := db.ExecContext(ctx, releaseSQL, w.name(caller))
		return err
	}, nil
}

// runOnce is what a job under a lease does so that its key runs only once.
func runOnce(ctx context.Context, db *sql.DB, name, key string) error {
	var isDone bool
	if err := db.QueryRowContext(ctx, isDoneSQL, name, key).Scan(&isDone); err != nil || isDone {
		return err
	}
	_, err := db.ExecContext(ctx, doneSQL, name, key)
	return err
}

func (w workload) serve(do step, callers int) error {
	input := bufio.NewScanner(os.Stdin)
	for input.Scan() {
		var seconds, holdSeconds float64
		fields, err := fmt.Sscan(input.Text(), &seconds, &holdSeconds)
		if fields == 0 {
			return err
		}
		hold := time.Duration(holdSeconds * float64(time.Second))
		if w.permits > 0 {
			hold = permitTime
		}
		var steps atomic.Int64
		began := time.Now()
		var group sync.WaitGroup
		for caller := range callers {
			if fields > 1 { // all use the first one's lock
				caller = 0
			}
			group.Go(func() {
				for time.Since(began).Seconds() < seconds {
					if err := do(context.Background(), caller, hold); err != nil {
						log.Fatal(err)
					}
					steps.Add(1)
				}
			})
		}
		group.Wait()
		fmt.Println(steps.Load())
	}
	return input.Err()
}
