package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"holdfast"
	"holdfast/bench/internal/testbed"
	"holdfast/engine/pglock"
	"holdfast/internal/testkit/pgtest"
)

// A poolerRow has processes that want one lock behind PgBouncer in transaction mode.
type poolerRow struct {
	name               string
	processes, callers int           // callers in each process
	hold               time.Duration // of each grant
	direct             bool          // they do without the pooler
	blocked            bool          // the benchmark holds the lock, so all callers only wait
}

var poolerRows = []poolerRow{
	{name: "4 processes", processes: 4, callers: 1},
	{name: "4 processes without the pooler", processes: 4, callers: 1, direct: true},
	{name: "50 processes", processes: 50, callers: 1},
	{name: "holds of 250 ms", processes: 4, callers: 1, hold: 250 * time.Millisecond},
	{name: "200 waiters", processes: 20, callers: 10, blocked: true},
}

// A crowd is one side of a row: the processes that share a database.
type crowd struct {
	client
	direct  bool
	workers []*worker
	calls   int // the transactions that the pooler has passed on during elapsed
	elapsed time.Duration
}

func (c *crowd) callRate() float64 { return float64(c.calls) / c.elapsed.Seconds() }

// poolerTable compares this tree's clients with the baseline's. Each installs its own engine.
func poolerTable(ctx context.Context, out io.Writer, python, baselineTree string) error {
	const header = "| One lock | Grants/s | At %[1]s | Ratio | Pooler's calls/s | At %[1]s | Ratio |\n"
	fmt.Fprintf(out, header, *baseline)
	fmt.Fprintln(out, "|---|--:|--:|--:|--:|--:|--:|")
	for _, l := range languages(python) {
		for _, row := range poolerRows {
			name := l.name + ", " + row.name
			if !strings.Contains(name, *only) {
				continue
			}
			own := &crowd{client: client{mode: engineMode, tree: "."}, direct: row.direct}
			old := &crowd{client: client{mode: engineMode, tree: baselineTree}, direct: row.direct}
			crowds := []*crowd{own, old}
			if row.blocked {
				crowds = crowds[:1] // this program cannot hold a lock on the baseline's engine
			}
			if err := row.measure(ctx, l, crowds); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			grants, calls := " |  | ", " |  | "
			if row.blocked {
				calls = fmt.Sprintf("%.0f |  | ", own.callRate())
			} else {
				grants = fmt.Sprintf("%.1f | %s", own.rate(), beside(own.rate(), old.rate()))
			}
			if !row.blocked && !row.direct {
				calls = fmt.Sprintf("%.0f | %s", own.callRate(), beside(own.callRate(), old.callRate()))
			}
			fmt.Fprintf(out, "| %s | %s | %s |\n", name, grants, calls)
		}
	}
	return nil
}

// beside returns two cells: another figure, and the ratio to it.
func beside(own, other float64) string { return fmt.Sprintf("%.1f | %.2f×", other, own/other) }

func (r poolerRow) measure(ctx context.Context, l language, crowds []*crowd) (err error) {
	var clients []*client
	for _, c := range crowds {
		if c.engine, err = pgtest.StartOnDisk(); err != nil {
			return err
		}
		defer c.engine.Stop()
		installer := &client{mode: engineMode, tree: c.tree, engine: c.engine}
		err = withWorkers(ctx, goengine, withCallers(1), []*client{installer}, func(workers []*worker) error {
			_, err := workers[0].countPairs(0)
			return err
		})
		if err != nil {
			return err
		}
		if !c.direct {
			if c.pooler, err = c.engine.StartBouncer(); err != nil {
				return err
			}
			defer c.pooler.Close()
			if err := admitCrowd(c.pooler); err != nil {
				return err
			}
		}
		clients = append(clients, slices.Repeat([]*client{&c.client}, r.processes)...)
	}
	return withWorkers(ctx, l.program, withCallers(r.callers), clients, func(workers []*worker) error {
		for i, c := range crowds {
			c.workers = workers[i*r.processes:][:r.processes]
			if _, err := c.contend(0, 0); err != nil { // waits until they have started
				return err
			}
		}
		if r.blocked { // this measures no speed, so the crowds need not take turns
			return together(crowds, func(c *crowd) error { return c.wait(ctx, r.processes*r.callers) })
		}
		return r.measureGrants(ctx, crowds)
	})
}

func (r poolerRow) measureGrants(ctx context.Context, crowds []*crowd) error {
	for _, c := range crowds {
		if _, err := c.contend(time.Second, r.hold); err != nil {
			return err
		}
	}
	for _, c := range inTurns(crowds) {
		err := c.countCalls(ctx, func() error {
			rate, err := c.contend(*duration, r.hold)
			c.rates = append(c.rates, rate)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// together calls fn for all items at once.
func together[T any](items []T, fn func(T) error) error {
	errs := make([]error, len(items))
	var group sync.WaitGroup
	for i, item := range items {
		group.Go(func() { errs[i] = fn(item) })
	}
	group.Wait()
	return errors.Join(errs...)
}

// wait counts the calls of workers that cannot get the lock. They cannot be asked again.
func (c *crowd) wait(ctx context.Context, callers int) error {
	// This leaves the logins out of the count, and lets the clients expect quick grants.
	err := together(c.workers, func(w *worker) error {
		_, err := w.countPairs(100 * time.Millisecond)
		return err
	})
	if err != nil {
		return err
	}
	holder, err := pglock.Connect(ctx, c.engine.TCP("postgres"), nil)
	if err != nil {
		return err
	}
	defer holder.Close(ctx)
	grant, err := holder.Acquire(ctx, jobLock+"-0")
	if err != nil {
		return err
	}
	defer grant.Release(ctx)
	err = c.countCalls(ctx, func() error {
		for _, w := range c.workers {
			if _, err := fmt.Fprintln(w.input, waitTime.Seconds(), 0); err != nil {
				return err
			}
		}
		return testbed.Wait(ctx, *waitTime)
	})
	if err != nil {
		return err
	}
	_, err = holder.TryAcquire(ctx, jobLock+"-0")
	if busy, ok := errors.AsType[*holdfast.Error](err); !ok || busy.Waiters != callers {
		return fmt.Errorf("not all %d callers were waiting after %v: %v", callers, *waitTime, err)
	}
	return nil
}

// contend makes all workers loop on the lock for d, and returns their grants per second.
func (c *crowd) contend(d, hold time.Duration) (float64, error) {
	var grants atomic.Int64
	began := time.Now()
	err := together(c.workers, func(w *worker) error {
		reply, err := w.ask(fmt.Sprint(d.Seconds(), hold.Seconds()))
		if err != nil {
			return err
		}
		pairs, err := strconv.ParseInt(reply, 10, 64)
		grants.Add(pairs)
		return err
	})
	return float64(grants.Load()) / time.Since(began).Seconds(), err
}

// countCalls adds the transactions during work to the crowd's calls.
func (c *crowd) countCalls(ctx context.Context, work func() error) error {
	if c.direct {
		return work()
	}
	before, err := c.transactions(ctx)
	if err != nil {
		return err
	}
	began := time.Now()
	if err := work(); err != nil {
		return err
	}
	c.elapsed += time.Since(began)
	after, err := c.transactions(ctx)
	c.calls += after - before
	return err
}

// transactions reads PgBouncer's count.
func (c *crowd) transactions(ctx context.Context) (int, error) {
	conn, err := pgconn.Connect(ctx, "postgres://postgres@127.0.0.1:"+c.pooler.Port()+"/pgbouncer")
	if err != nil {
		return 0, err
	}
	defer conn.Close(ctx)
	results, err := conn.Exec(ctx, "SHOW TOTALS").ReadAll()
	if err != nil {
		return 0, err
	}
	for _, row := range results[0].Rows {
		if string(row[0]) == "total_xact_count" {
			return strconv.Atoi(string(row[1]))
		}
	}
	return 0, errors.New("SHOW TOTALS has no total_xact_count")
}

// admitCrowd restarts a pooler with room for more than its default of 100 clients.
func admitCrowd(pooler *pgtest.Bouncer) error {
	file := pooler.Args[1]
	settings, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	settings = append(settings, "max_client_conn = 500\nstats_users = postgres\n"...)
	return errors.Join(os.WriteFile(file, settings, 0o644), pooler.Stop(), pooler.Serve())
}
