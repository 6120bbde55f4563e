package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"runtime"
	"strings"
	"time"

	"holdfast/bench/internal/testbed"
	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/gate/sqlgate/pgxgate"
	"holdfast/internal/testkit/mariatest"
)

// A kind is a gate to measure.
type kind struct {
	name string
	open func(ctx context.Context, env *environment) (pair, error)
}

// An environment is the directory of one resource, and what must be stopped afterwards.
type environment struct {
	dir      string
	cleanups []func()
}

// cleanup has f called after the measurement, or after a failure to open the resource.
func (e *environment) cleanup(f func()) { e.cleanups = append(e.cleanups, f) }

// kinds are all gates, in the order of the table. -only takes a part of a name.
var kinds = []kind{
	{"memory", openMemory},
	{"SQLite", openSQLite},
	{"PostgreSQL, pgx", openPgx},
	{"PostgreSQL, database/sql on pgx", openPostgres(pgxgate.NewPostgres)},
	{"PostgreSQL, any driver", openPostgres(sqlgate.NewPostgres)},
	{"PostgreSQL, bulk", openBulk(false)},
	{"PostgreSQL, bulk, lock template", openBulk(true)},
	{"MySQL", onServer(startMySQL, mysqlWrite)},
	{"MariaDB", onServer(mariatest.StartOnDisk, mariaDBWrite)},
	{"Redis", openRedis},
	{"file", openFile},
	{"HTTP middleware, marks in memory", openHTTP},
	{"gRPC interceptor, marks in memory", openGRPC},
	{"S3 object, in-memory server", openObject},
	{"S3 prefix, in-memory server", openPrefix},
}

// lock is the lock of all gates, and held the token of all writes.
const lock = "invoices"

var held = fence.Token{Domain: fence.Domain{1}, Incarnation: 1, Lock: lock, Mode: fence.Exclusive, Number: 33}

var quiet = slog.New(slog.DiscardHandler)

func main() {
	testbed.Main("gates", func(ctx context.Context) error { return run(ctx, os.Args[1:], os.Stdout, os.Stderr) })
}

// run is the program: it measures, and prints the table.
func run(ctx context.Context, args []string, out, progress io.Writer) error {
	flags := flag.NewFlagSet("gates", flag.ContinueOnError)
	flags.SetOutput(progress)
	only := flags.String("only", "", "measure only gates whose names contain this text")
	lasts := flags.Duration("time", 4*time.Second, "measured time per gate")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if flags.NArg() > 0 || *lasts <= 0 {
		return fmt.Errorf("%q -time %v: want no arguments and a positive time; see -help", flags.Args(), *lasts)
	}
	var results []result
	for _, k := range kinds {
		if !strings.Contains(strings.ToLower(k.name), strings.ToLower(*only)) {
			continue
		}
		fmt.Fprintf(progress, "%s, %v\n", k.name, *lasts)
		r, err := k.measure(ctx, *lasts)
		if err != nil {
			return fmt.Errorf("%s: %w", k.name, err)
		}
		results = append(results, r)
	}
	if len(results) == 0 {
		return fmt.Errorf("-only %q: no gate name matches", *only)
	}
	fmt.Fprintf(out, "%s/%s, %d CPUs, data in %s; one write at a time, alternately with and without the gate\n\n", runtime.GOOS, runtime.GOARCH, runtime.NumCPU(), os.TempDir())
	return table(out, results)
}

// measure makes the resource in a directory of its own, and removes it.
func (k kind) measure(ctx context.Context, lasts time.Duration) (result, error) {
	dir, err := os.MkdirTemp("", "holdfast-gates-")
	if err != nil {
		return result{}, err
	}
	defer os.RemoveAll(dir)
	env := &environment{dir: dir}
	p, err := k.open(ctx, env)
	for _, f := range env.cleanups {
		defer f()
	}
	if err != nil {
		return result{}, err
	}
	if p.gate != nil {
		if err := p.gate.Arm(ctx, held); err != nil {
			return result{}, err
		}
	}
	r, err := measure(ctx, p, lasts)
	r.name = k.name
	return r, err
}
