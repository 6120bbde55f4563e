package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"holdfast/bench/internal/systems"
	"holdfast/bench/internal/testbed"
	"holdfast/internal/harness/localcluster"
	"holdfast/internal/testkit/pgtest"
)

// A releaseRow compares one caller with the client, server and gate of the baseline, and with
// a lock on one Redis server.
type releaseRow struct {
	name    string
	program []string
	cluster testbed.Config
	job     bool // a fenced job, and not only a lock
	idle    bool // also measure the memory of a process that only holds a lock
}

func releaseRows(python string) []releaseRow {
	gojob := []string{"sh", "-c", `exec "$BENCH_TREE/bin/gojob" "$@"`, "gojob"}
	single := testbed.Config{Size: 1}
	return []releaseRow{
		{"Lock, Go", gojob, single, false, false},
		{"Lock, Node.js", []string{"node", "bench/clients/worker.mjs"}, single, false, true},
		{"Lock, Python", []string{python, "bench/clients/worker.py"}, single, false, false},
		{"Lock on three nodes with mutual TLS, Go", gojob, testbed.Config{Size: 3, TLS: true}, false, false},
		{"Fenced job, Go", gojob, single, true, false},
		{"Fenced job, Python", []string{python, "bench/clients/job.py"}, single, true, false},
	}
}

func releaseTable(ctx context.Context, out io.Writer, python string) error {
	rows := slices.DeleteFunc(releaseRows(python), func(r releaseRow) bool { return !strings.Contains(r.name, *only) })
	if len(rows) == 0 {
		return fmt.Errorf("no row's name contains %q", *only)
	}
	return withBaseline(ctx, func(tree string) error { return printReleaseRows(ctx, out, rows, tree) })
}

func printReleaseRows(ctx context.Context, out io.Writer, rows []releaseRow, tree string) error {
	fmt.Fprintf(out, "| One caller | Per second | At %s | Ratio | Redis lock | Ratio | Server CPU of each (µs) |\n|---|--:|--:|--:|--:|--:|--:|\n", *baseline)
	var idleRows strings.Builder
	for _, row := range rows {
		clients, err := row.measure(ctx, tree)
		if err != nil {
			return fmt.Errorf("%s: %w", row.name, err)
		}
		own, old, redis := clients[0], clients[1], clients[2]
		fmt.Fprintf(out, "| %s | %.0f | %.0f | %.2f× | %.0f | %.2f× | %.0f, %.0f, %.0f |\n", row.name, own.rate(), old.rate(), own.rate()/old.rate(),
			redis.rate(), own.rate()/redis.rate(), own.microsPerPair(), old.microsPerPair(), redis.microsPerPair())
		if own.idleBytes > 0 {
			fmt.Fprintf(&idleRows, "| %s | %.1f | %.1f |\n", row.name, float64(own.idleBytes)/1e6, float64(old.idleBytes)/1e6)
		}
	}
	if idleRows.Len() > 0 {
		fmt.Fprintf(out, "\n| One holder | Idle memory (MB) | At %s |\n|---|--:|--:|\n%s", *baseline, &idleRows)
	}
	return nil
}

// withBaseline calls measure with a tree in which the baseline has been built.
func withBaseline(ctx context.Context, measure func(tree string) error) error {
	tree := *baselineDir
	if tree == "" {
		temporary, err := os.MkdirTemp("", "holdfast-baseline-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(temporary)
		tree = temporary
	}
	tree, err := filepath.Abs(filepath.Join(tree, *baseline))
	if err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(tree, "bin", "holdfast")); err == nil { // it is built last
		return measure(tree)
	}
	if err := os.MkdirAll(tree, 0o755); err != nil {
		return err
	}
	if err := buildRelease(ctx, tree); err != nil {
		return fmt.Errorf("build %s: %w", *baseline, err)
	}
	return measure(tree)
}

// buildRelease builds the baseline's server, and its Go and Node.js clients, in tree.
func buildRelease(ctx context.Context, tree string) error {
	checkout, err := os.Getwd()
	if err != nil {
		return err
	}
	steps := slices.DeleteFunc(jobRows(""), func(r jobRow) bool { return !strings.HasPrefix(r.name, "Node.js") })
	steps = append(steps, jobRow{build: `go build -buildvcs=false -tags grpcnotrace -o bin/holdfast ./cmd/holdfast`})
	return jobBench{checkout, tree}.buildBaseline(ctx, steps)
}

// measure returns the clients in the order of the table's columns. Each has servers of its own.
func (r releaseRow) measure(ctx context.Context, baselineTree string) ([]*client, error) {
	var clients []*client
	for _, side := range []struct{ mode, tree, binary string }{
		{"holdfast", ".", *holdfastProgram},
		{"holdfast", baselineTree, filepath.Join(baselineTree, "bin", "holdfast")},
		{"redis", ".", ""},
	} {
		var server localcluster.Server = systems.Holdfast{Binary: side.binary}
		config, install := r.cluster, []string{side.binary, "gate", "sql", "install", "--dsn"}
		if side.mode == "redis" {
			server, config, install = systems.Redis{}, testbed.Config{Size: 1}, nil
		}
		servers, err := testbed.Start(ctx, server, config, "")
		if err != nil {
			return nil, err
		}
		defer servers.Close()
		c := &client{mode: side.mode, tree: side.tree, servers: servers}
		clients = append(clients, c)
		if !r.job {
			continue
		}
		database, err := pgtest.StartOnDisk()
		if err != nil {
			return nil, err
		}
		defer database.Stop()
		c.dsn = database.TCP("postgres")
		if err := createJobTables(ctx, c.dsn, install); err != nil {
			return nil, err
		}
	}
	if r.idle && *idleTime > 0 {
		err := withWorkers(ctx, r.program, r.arguments, clients[:2], func(workers []*worker) error { return measureIdle(ctx, workers) })
		if err != nil {
			return nil, err
		}
	}
	return clients, withWorkers(ctx, r.program, r.arguments, clients, func(workers []*worker) error {
		if err := measurePairs(workers, 2*time.Second); err != nil || !r.job {
			return err
		}
		for _, w := range workers {
			if err := w.checkJobCount(ctx); err != nil {
				return err
			}
		}
		return nil
	})
}

func (r releaseRow) arguments(c *client) []string {
	if r.job {
		return []string{jobLock, c.dsn}
	}
	return []string{jobLock, "1"}
}
