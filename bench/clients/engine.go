package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"holdfast/internal/testkit/pgtest"
)

// The modes of workers that keep their locks in PostgreSQL.
const (
	engineMode   = "engine"
	advisoryMode = "advisory"
	leaseMode    = "lease" // the two statements of ShedLock's JDBC provider, on ten connections
)

// A language is a client that can use the PostgreSQL engine.
type language struct {
	name    string
	program []string
}

var goengine = []string{"sh", "-c", `exec "$BENCH_TREE/bin/goengine" "$@"`, "goengine"}

func languages(python string) []language {
	return []language{
		{"Go", goengine},
		{"Python", []string{python, "bench/clients/worker.py"}},
		{"Node.js", []string{"node", "bench/clients/worker.mjs"}},
	}
}

// withEngineBaseline is withBaseline with the Go worker built in both trees.
func withEngineBaseline(ctx context.Context, measure func(tree string) error) error {
	return withBaseline(ctx, func(tree string) error {
		const build = `go build -buildvcs=false -o bin/goengine ./bench/clients/goengine
			cp -R bench/clients/goengine "$1"
			go build -C "$1" -buildvcs=false -o bin/goengine ./goengine`
		if err := execute(ctx, "sh", "-ec", build, "sh", tree); err != nil {
			return err
		}
		return measure(tree)
	})
}

// An engineRow is a workload on the engine. Each caller has a lock of its own, unless they want permits.
type engineRow struct {
	name    string
	program []string
	size    int    // the number of callers, or Django's locks in each transaction
	work    string // the worker's last argument: locks, jobs, or the number of permits; none for Django
	peer    string // the mode that does the same without Holdfast
}

func engineRows(python string) (rows []engineRow) {
	workers := []language{
		{"Go", goengine},
		{"Python", []string{python, "bench/clients/engine_worker.py"}},
		{"Node.js", []string{"node", "bench/clients/engine-worker.mjs"}},
	}
	for _, l := range workers {
		for _, work := range []string{"locks", "jobs"} {
			for _, callers := range []int{1, 64} {
				name := fmt.Sprintf("%s, %s, %d at a time", l.name, work, callers)
				rows = append(rows, engineRow{name, l.program, callers, work, leaseMode})
			}
		}
	}
	for _, l := range workers {
		for _, permits := range []int{3, 30} {
			callers := permits * 10 / 3
			name := fmt.Sprintf("%d permits for %d callers in %s", permits, callers, l.name)
			rows = append(rows, engineRow{name, l.program, callers, strconv.Itoa(permits), leaseMode})
		}
	}
	django := []string{python, "bench/clients/django_worker.py"}
	for _, locks := range []int{1, 10, 100} {
		name := fmt.Sprintf("Django, %d kept until the commit", locks)
		rows = append(rows, engineRow{name, django, locks, "", advisoryMode})
	}
	return rows
}

// engineTable compares each row with its peer and with the baseline, which installs its own functions.
func engineTable(ctx context.Context, out io.Writer, python, baselineTree string) error {
	rows := slices.DeleteFunc(engineRows(python), func(r engineRow) bool { return !strings.Contains(r.name, *only) })
	if len(rows) == 0 {
		return fmt.Errorf("no row's name contains %q", *only)
	}
	const header = "| Workload | Grants/s | Peer | Its grants/s | Ratio | At %s | Ratio | Database CPU of each (µs) |\n"
	fmt.Fprintf(out, header, *baseline)
	fmt.Fprintln(out, "|---|--:|---|--:|--:|--:|--:|--:|")
	for _, row := range rows {
		own, peer := &client{mode: engineMode, tree: "."}, &client{mode: row.peer, tree: "."}
		clients := []*client{own, peer, {mode: engineMode, tree: baselineTree}}
		if err := row.measure(ctx, clients); err != nil {
			return fmt.Errorf("%s: %w", row.name, err)
		}
		earlier := beside(own.rate(), clients[2].rate())
		var cpu []string
		for _, c := range clients {
			cpu = append(cpu, fmt.Sprintf("%.0f", c.microsPerPair()))
		}
		fmt.Fprintf(out, "| %s | %.0f | %s | %s | %s | %s |\n",
			row.name, own.rate(), row.peer, beside(own.rate(), peer.rate()), earlier, strings.Join(cpu, ", "))
	}
	return nil
}

// createLeases is ShedLock's table, with a free row for each caller, and a table for the jobs that are done.
const createLeases = `CREATE TABLE lease (
	name varchar(64) PRIMARY KEY,
	lock_until timestamp NOT NULL,
	locked_at timestamp NOT NULL,
	locked_by varchar(255) NOT NULL);
CREATE TABLE done (name varchar(64), key text, ended timestamptz NOT NULL, PRIMARY KEY (name, key));
INSERT INTO lease SELECT '` + jobLock + `-' || i, now(), now(), 'host' FROM generate_series(0, 99) AS i`

// measure gives each client a database of its own.
func (r engineRow) measure(ctx context.Context, clients []*client) (err error) {
	// The server sleeps before each sync, and commits that arrive meanwhile share it, as on a slow disk.
	delay := fmt.Sprint("commit_delay=", syncDelay.Microseconds())
	for _, c := range clients {
		if c.engine, err = pgtest.StartOnDisk(delay, "commit_siblings=0"); err != nil {
			return err
		}
		defer c.engine.Stop()
		conn, err := pgconn.Connect(ctx, c.engine.TCP("postgres"))
		if err != nil {
			return err
		}
		if err := errors.Join(conn.Exec(ctx, createLeases).Close(), conn.Close(ctx)); err != nil {
			return err
		}
	}
	arguments := func(*client) []string { return strings.Fields(fmt.Sprintln(jobLock, r.size, r.work)) }
	return withWorkers(ctx, r.program, arguments, clients, func(workers []*worker) error {
		return measurePairs(workers, 3**duration)
	})
}

// withCallers returns the arguments of a worker that only takes and releases locks.
func withCallers(callers int) func(*client) []string {
	return func(*client) []string { return []string{jobLock, fmt.Sprint(callers)} }
}

// databaseCPU returns the CPU time of a database's processes, including those that have exited.
func databaseCPU(database *pgtest.Cluster) (sum time.Duration, _ error) {
	children, err := os.ReadFile(fmt.Sprintf("/proc/%[1]d/task/%[1]d/children", database.PID()))
	for pid := range strings.FieldsSeq(fmt.Sprintf("%d %s", database.PID(), children)) {
		stat, err := os.ReadFile("/proc/" + pid + "/stat")
		if err != nil {
			continue // it has just exited
		}
		// These are the fields utime, stime, cutime and cstime of proc(5), which follow the name.
		for _, field := range bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])[11:15] {
			ticks, _ := strconv.Atoi(string(field)) // the kernel writes decimals
			sum += time.Duration(ticks) * 10 * time.Millisecond
		}
	}
	return sum, err
}
