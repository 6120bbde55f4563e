package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"holdfast/bench/internal/systems"
	"holdfast/bench/internal/testbed"
	"holdfast/internal/harness/localcluster"
	"holdfast/internal/testkit/pgtest"
)

// A jobRow measures the whole job in one language: lock, arm, one fenced update, release.
//
// Its worker takes the arguments holdfast|redis|advisory HOST:PORT LOCK DSN, and loads
// Holdfast's client from the source tree that BENCH_TREE names. Each job increments the
// lock's row in the table jobs.
type jobRow struct {
	name, redisLock string
	program         []string
	build           string // a shell command that builds the client in the baseline's tree, if withBaseline does not
	warmup          time.Duration
}

const buildJavaClient = `mvn --batch-mode --quiet --file clients/java -Dmaven.test.skip=true ` +
	`--projects holdfast-client --also-make package`

var gojob = []string{"sh", "-c", `exec "$BENCH_TREE/bin/gojob" "$@"`, "gojob"}

func jobRows(python string) []jobRow {
	return []jobRow{
		{"Go, pgx", "go-redis `SET NX`", gojob, "", time.Second},
		{"Python, psycopg", "redis-py `Lock`", []string{python, "bench/clients/job.py"}, "", time.Second},
		{"Node.js, pg", "redlock 5", []string{"node", "bench/clients/job.mjs"}, "", 3 * time.Second},
		{
			"Java, JDBC", "Redisson `RLock`", []string{"clients/java/bench/worker", "JobWorker"},
			buildJavaClient, 15 * time.Second,
		},
	}
}

func jobTable(ctx context.Context, out io.Writer, rows []jobRow, baselineTree string) error {
	fmt.Fprintf(out, "| Client | Jobs/s | Range | Redis lock | Its jobs/s | Ratio | `pg_advisory_xact_lock` | Ratio | At %s | Ratio |\n", *baseline)
	fmt.Fprintln(out, "|---|--:|--:|---|--:|--:|--:|--:|--:|--:|")
	for _, row := range rows {
		clients, err := row.measure(ctx, baselineTree)
		if err != nil {
			return fmt.Errorf("%s: %w", row.name, err)
		}
		own := clients[0]
		fmt.Fprintf(out, "| %s | %.0f | %.0f–%.0f | %s |", row.name, own.rate(), slices.Min(own.rates), slices.Max(own.rates), row.redisLock)
		for _, other := range clients[1:] {
			fmt.Fprintf(out, " %.0f | %.2f× |", other.rate(), own.rate()/other.rate())
		}
		fmt.Fprintln(out)
	}
	return nil
}

// measure returns the clients in the order of the table's columns. Each has servers of its
// own, so that none inherits another's background work.
func (row jobRow) measure(ctx context.Context, baselineTree string) ([]*client, error) {
	if err := execute(ctx, "env", "-C", baselineTree, "sh", "-ec", row.build); err != nil {
		return nil, fmt.Errorf("build %s: %w", *baseline, err)
	}
	var clients []*client
	for _, side := range []struct {
		mode, tree string
		server     localcluster.Server
		installer  string // the command that installs the gate, if there is one
	}{
		{"holdfast", ".", systems.Holdfast{Binary: *holdfastProgram}, *holdfastProgram},
		{"redis", ".", systems.Redis{}, ""},
		{"advisory", ".", nil, ""},
		{"holdfast", baselineTree, systems.Holdfast{Binary: commandIn(baselineTree)}, commandIn(baselineTree)},
	} {
		database, err := pgtest.StartOnDisk()
		if err != nil {
			return nil, err
		}
		defer database.Stop()
		c := &client{mode: side.mode, tree: side.tree, dsn: database.TCP("postgres")}
		if err := createJobTables(ctx, c.dsn, side.installer); err != nil {
			return nil, err
		}
		if side.server != nil {
			if c.servers, err = testbed.Start(ctx, side.server, testbed.Config{Size: 1}, ""); err != nil {
				return nil, err
			}
			defer c.servers.Close()
		}
		clients = append(clients, c)
	}
	arguments := func(c *client) []string { return []string{jobLock, c.dsn} }
	return clients, withWorkers(ctx, row.program, arguments, clients, func(workers []*worker) error {
		if err := measurePairs(workers, row.warmup); err != nil {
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

const jobLock = "job"

func createJobTables(ctx context.Context, dsn, installer string) error {
	conn, err := pgx.Connect(ctx, dsn)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	_, err = conn.Exec(ctx, `CREATE TABLE jobs (name text PRIMARY KEY, runs bigint NOT NULL);
		INSERT INTO jobs VALUES ('`+jobLock+`', 0)`)
	if err != nil || installer == "" {
		return err
	}
	return execute(ctx, installer, "gate", "sql", "install", "--dsn", dsn)
}

func (w *worker) checkJobCount(ctx context.Context) error {
	conn, err := pgx.Connect(ctx, w.dsn)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	var committed int
	if err := conn.QueryRow(ctx, `SELECT runs FROM jobs`).Scan(&committed); err != nil {
		return err
	}
	if committed != w.reported {
		return fmt.Errorf("%s: the worker reported %d jobs, but committed %d", w.mode, w.reported, committed)
	}
	return nil
}
