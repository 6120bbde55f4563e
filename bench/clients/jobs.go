package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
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
	build           string // a shell command that builds the client in the baseline's tree
	warmup          time.Duration
}

func jobRows(python string) []jobRow {
	return []jobRow{
		{"Go, pgx", "go-redis `SET NX`", []string{"sh", "-c", `exec "$BENCH_TREE/bin/gojob" "$@"`, "gojob"}, "", time.Second},
		{"Python, psycopg", "redis-py `Lock`", []string{python, "bench/clients/job.py"}, "", time.Second},
		{
			"Node.js, pg", "redlock 5", []string{"node", "bench/clients/job.mjs"},
			`ln -s "$CHECKOUT/clients/node/node_modules" clients/node; npm --prefix clients/node run --silent build -- --no-types`, 3 * time.Second,
		},
		{
			"Java, JDBC", "Redisson `RLock`", []string{"clients/java/bench/worker", "JobWorker"},
			`mvn --batch-mode --quiet --file clients/java -Dmaven.test.skip=true --projects holdfast-client --also-make package`, 15 * time.Second,
		},
	}
}

// A jobBench has the source trees of the two versions that are compared.
type jobBench struct{ checkout, baseline string }

func jobTable(ctx context.Context, out io.Writer, rows []jobRow) (err error) {
	var b jobBench
	if b.checkout, err = os.Getwd(); err != nil {
		return err
	}
	if b.baseline, err = os.MkdirTemp("", "holdfast-baseline-"); err != nil {
		return err
	}
	defer os.RemoveAll(b.baseline)
	if err := b.buildBaseline(ctx, rows); err != nil {
		return fmt.Errorf("build %s: %w", *baseline, err)
	}
	fmt.Fprintf(out, "| Client | Jobs/s | Range | Redis lock | Its jobs/s | Ratio | `pg_advisory_xact_lock` | Ratio | At %s | Ratio |\n", *baseline)
	fmt.Fprintln(out, "|---|--:|--:|---|--:|--:|--:|--:|--:|--:|")
	for _, row := range rows {
		clients, err := b.measure(ctx, row)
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

func (b jobBench) buildBaseline(ctx context.Context, rows []jobRow) error {
	script := []string{
		`"$CHECKOUT/internal/compat/release" unpack "$COMMIT" "$PWD"`,
		`cp -R "$CHECKOUT/bench/clients/gojob" gojob`,
		`go build -buildvcs=false -o bin/gojob ./gojob`,
	}
	for _, row := range rows {
		script = append(script, row.build)
	}
	return execute(ctx, "env", "-C", b.baseline, "CHECKOUT="+b.checkout, "COMMIT="+*baseline, "sh", "-ec", strings.Join(script, "\n"))
}

// measure returns the clients in the order of the table's columns. Each has servers of its
// own, so that none inherits another's background work.
func (b jobBench) measure(ctx context.Context, row jobRow) ([]*client, error) {
	service := systems.Holdfast{Binary: *holdfastProgram}
	var clients []*client
	for _, side := range []struct {
		mode, tree string
		server     localcluster.Server
		install    []string // a command that lacks only the DSN
	}{
		{"holdfast", b.checkout, service, []string{*holdfastProgram, "gate", "sql", "install", "--dsn"}},
		{"redis", b.checkout, systems.Redis{}, nil},
		{"advisory", b.checkout, nil, nil},
		// Up to release 0.4 a lock needs a guard. On another table, it adds nothing to the update.
		{"holdfast", b.baseline, service, []string{b.baseline + "/bin/gojob", "guard", "guarded", jobLock}},
	} {
		database, err := pgtest.StartOnDisk()
		if err != nil {
			return nil, err
		}
		defer database.Stop()
		c := &client{mode: side.mode, tree: side.tree, dsn: database.TCP("postgres")}
		if err := createJobTables(ctx, c.dsn, side.install); err != nil {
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

func createJobTables(ctx context.Context, dsn string, install []string) error {
	conn, err := pgx.Connect(ctx, dsn)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	_, err = conn.Exec(ctx, `CREATE TABLE guarded (); CREATE TABLE jobs (name text PRIMARY KEY, runs bigint NOT NULL);
		INSERT INTO jobs VALUES ('`+jobLock+`', 0)`)
	if err != nil || install == nil {
		return err
	}
	return execute(ctx, append(install, dsn)...)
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

func execute(ctx context.Context, args ...string) error {
	if out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", args[0], err, out)
	}
	return nil
}
