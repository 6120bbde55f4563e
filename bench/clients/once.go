package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"holdfast/bench/internal/systems"
	"holdfast/bench/internal/testbed"
	"holdfast/internal/harness/localcluster"
)

// onceMode is the mode of workers that run empty run-once jobs on a server.
const onceMode = "once"

// A onceRow measures run-once jobs beside the baseline on one node, or beside etcd on three.
type onceRow struct {
	name    string
	program []string
	warmup  time.Duration
	build   string // a shell command that builds its worker; $1 is the baseline's tree
	callers int
	nodes   int
}

func onceRows(python string) (rows []onceRow) {
	const buildGo = `go build -buildvcs=false -o bin/goonce ./bench/clients/goonce
		cp -R bench/clients/goonce "$1"
		go build -C "$1" -buildvcs=false -o bin/goonce ./goonce`
	const buildJava = `cd "$1" && ls clients/java/holdfast-client/target/*.jar || ` + buildJavaClient
	goonce := []string{"sh", "-c", `exec "$BENCH_TREE/bin/goonce" "$@"`, "goonce"}
	for _, row := range []onceRow{
		{name: "Go, one node", program: goonce, warmup: time.Second, build: buildGo, nodes: 1},
		{name: "Python, one node", program: []string{python, "bench/clients/once.py"}, warmup: time.Second, nodes: 1},
		{name: "Node.js, one node", program: []string{"node", "bench/clients/once.mjs"}, warmup: 2 * time.Second, nodes: 1},
		{
			name: "Java, one node", program: []string{"clients/java/bench/worker", "Worker"},
			warmup: 8 * time.Second, build: buildJava, nodes: 1,
		},
		{name: "Go, three nodes", program: goonce, warmup: time.Second, build: buildGo, nodes: 3},
	} {
		one, many := row, row
		one.name, one.callers = row.name+", 1 caller", 1
		many.name, many.callers = row.name+", 64 callers", 64
		rows = append(rows, one, many)
	}
	return rows
}

func onceTable(ctx context.Context, out io.Writer, python string) error {
	rows := slices.DeleteFunc(onceRows(python), func(r onceRow) bool { return !strings.Contains(r.name, *only) })
	if len(rows) == 0 {
		return fmt.Errorf("no row's name contains %q", *only)
	}
	return withBaseline(ctx, func(tree string) error {
		fmt.Fprintln(out, "| Client | Jobs/s | Range | Beside | Its jobs/s | Ratio | Server CPU of each (µs) |")
		fmt.Fprintln(out, "|---|--:|--:|---|--:|--:|--:|")
		for _, row := range rows {
			if err := row.print(ctx, out, tree); err != nil {
				return fmt.Errorf("%s: %w", row.name, err)
			}
		}
		return nil
	})
}

// print measures both sides of the row, each on servers of its own.
func (r onceRow) print(ctx context.Context, out io.Writer, baselineTree string) (err error) {
	if err := execute(ctx, "sh", "-ec", r.build, "sh", baselineTree); err != nil {
		return err
	}
	own, other, otherName := &client{mode: onceMode, tree: "."}, &client{mode: onceMode, tree: baselineTree}, *baseline
	servers := map[*client]localcluster.Server{
		own:   systems.Holdfast{Binary: *holdfastProgram},
		other: systems.Holdfast{Binary: commandIn(baselineTree)},
	}
	if r.nodes > 1 {
		other.mode, other.tree, otherName = "etcd", ".", "etcd mutex and transaction"
		servers[other] = systems.Etcd{Binary: *etcdProgram}
	}
	for side, server := range servers {
		if side.servers, err = testbed.Start(ctx, server, testbed.Config{Size: r.nodes}, ""); err != nil {
			return err
		}
		defer side.servers.Close()
	}
	err = withWorkers(ctx, r.program, withCallers(r.callers), []*client{own, other}, func(workers []*worker) error {
		if r.callers > 1 && r.nodes == 1 {
			if err := pin(ctx, workers); err != nil {
				return err
			}
		}
		return measurePairs(workers, r.warmup)
	})
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "| %s | %.0f | %.0f–%.0f | %s | %.0f | %.2f× | %.0f, %.0f |\n",
		r.name, own.rate(), slices.Min(own.rates), slices.Max(own.rates),
		otherName, other.rate(), own.rate()/other.rate(), own.microsPerPair(), other.microsPerPair())
	return nil
}
