package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"holdfast/internal/testkit/pgtest"
)

// The modes of workers that keep their locks in PostgreSQL.
const (
	engineMode   = "engine"
	advisoryMode = "advisory"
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

// engineTable compares one caller with the baseline's. Each installs its own functions.
func engineTable(ctx context.Context, out io.Writer, python, baselineTree string) error {
	fmt.Fprintf(out, "| One caller | Pairs/s | At %[1]s | Ratio | Database CPU per pair (µs) | At %[1]s | Ratio |\n|---|--:|--:|--:|--:|--:|--:|\n", *baseline)
	for _, l := range languages(python) {
		if !strings.Contains(l.name, *only) {
			continue
		}
		own, old := &client{mode: engineMode, tree: "."}, &client{mode: engineMode, tree: baselineTree}
		if err := l.measureAlone(ctx, own, old); err != nil {
			return fmt.Errorf("%s: %w", l.name, err)
		}
		fmt.Fprintf(out, "| %s | %.0f | %.0f | %.2f× | %.0f | %.0f | %.2f× |\n", l.name, own.rate(), old.rate(), own.rate()/old.rate(),
			own.microsPerPair(), old.microsPerPair(), own.microsPerPair()/old.microsPerPair())
	}
	return nil
}

func (l language) measureAlone(ctx context.Context, clients ...*client) (err error) {
	for _, c := range clients {
		if c.engine, err = pgtest.StartOnDisk(); err != nil {
			return err
		}
		defer c.engine.Stop()
	}
	return withWorkers(ctx, l.program, withCallers(1), clients, func(workers []*worker) error { return measurePairs(workers, 2*time.Second) })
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
