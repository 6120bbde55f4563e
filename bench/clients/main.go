// Command clients compares the Python, Node.js and Java clients with the usual locks of the
// same language: on one node with a Redis lock, and on three with etcd or ZooKeeper. Each
// caller acquires and releases a lock of its own in a loop, at the leader. Every server
// syncs to disk, and every client has its default settings. The rounds alternate between
// the two clients, and the table shows their medians. For the idle table, new processes
// hold one lock each.
//
// The table of jobs adds Go, and has one caller update a PostgreSQL row under each lock. It
// compares a fenced update with one under a Redis lock, under an advisory lock, and with
// an earlier release. Another compares Python's job on MySQL with GET_LOCK.
//
//	make bench-clients
//	make bench-clients CLIENTFLAGS='-only Node'
//	make bench-clients CLIENTFLAGS='-table jobs -only Python'
//	make bench-clients CLIENTFLAGS='-table once' # run-once jobs, beside the last release and etcd
//	make bench-clients CLIENTFLAGS='-table scope' # Python's job scope
//	make bench-clients CLIENTFLAGS='-table release -baseline COMMIT' # beside a whole earlier release
//	make bench-clients CLIENTFLAGS='-table command -baseline COMMIT' # the same for holdfast run -- true
//	make bench-clients CLIENTFLAGS='-table engine -baseline COMMIT' # the PostgreSQL engine, beside a lease
//	make bench-clients CLIENTFLAGS='-table pooler -baseline COMMIT' # waiters behind PgBouncer
//
// It runs in the repository root, and needs Linux.
package main

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"holdfast/bench/internal/systems"
	"holdfast/bench/internal/testbed"
	"holdfast/internal/harness/localcluster"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/venv"
)

var (
	holdfastProgram = flag.String("holdfast", "bin/holdfast", "the holdfast binary")
	etcdProgram     = flag.String("etcd", "bin/etcd", "the etcd binary")
	zookeeperPath   = flag.String("zookeeper", systems.DebianZooKeeper, "ZooKeeper's Java class `path`")
	table           = flag.String("table", "all", "the table to measure: locks, jobs, all (both), once, scope, release, command, engine or pooler")
	baseline        = flag.String("baseline", "", "the `commit` with which the tables jobs, once, release, command, engine and pooler compare; the default is the last release")
	baselineDir     = flag.String("baseline-dir", "", "a `folder` that keeps the baseline's build for later runs")
	only            = flag.String("only", "", "run only the rows whose names contain this `text`")
	rounds          = flag.Int("rounds", 5, "number of rounds")
	duration        = flag.Duration("duration", time.Second, "length of a round, for each client")
	idleTime        = flag.Duration("idle", 10*time.Second, "length of the idle measurement, which starts after three times as long; 0 omits it")
	syncDelay       = flag.Duration("sync-delay", 0, "the time that the table engine adds to each sync, up to 100ms")
	waitTime        = flag.Duration("wait", time.Minute, "how long 200 waiters wait in the table pooler")
)

func main() {
	log.SetFlags(0)
	flag.Parse()
	if *rounds < 1 || *duration <= 0 || *waitTime <= 0 || *idleTime < 0 {
		log.Fatal("-rounds, -duration and -wait must be above 0, and -idle must not be negative")
	}
	if !slices.Contains([]string{"locks", "jobs", "all", "once", "scope", "release", "command", "engine", "pooler"}, *table) {
		log.Fatal("-table must be locks, jobs, all, once, scope, release, command, engine or pooler")
	}
	testbed.Main("clients", func(ctx context.Context) error { return run(ctx, os.Stdout) })
}

func run(ctx context.Context, out io.Writer) error {
	python, err := venv.Python()
	if err != nil {
		return err
	}
	if *baseline == "" {
		last, err := exec.CommandContext(ctx, "test/compat/release", "last").Output()
		if err != nil {
			return fmt.Errorf("find the last release: %w", err)
		}
		*baseline = strings.TrimSpace(string(last))
	}
	if *table == "once" {
		return onceTable(ctx, out, python)
	}
	if *table == "scope" {
		return scopeTable(ctx, out, python)
	}
	if *table == "release" {
		return releaseTable(ctx, out, python)
	}
	if *table == "command" {
		return withBaseline(ctx, func(tree string) error { return commandTable(ctx, out, tree) })
	}
	if *table == "engine" {
		return withEngineBaseline(ctx, func(tree string) error { return engineTable(ctx, out, python, tree) })
	}
	if *table == "pooler" {
		return withEngineBaseline(ctx, func(tree string) error { return poolerTable(ctx, out, python, tree) })
	}
	locks := slices.DeleteFunc(comparisons(python), func(c comparison) bool { return *table == "jobs" || !strings.Contains(c.name, *only) })
	jobs := slices.DeleteFunc(jobRows(python), func(r jobRow) bool { return *table == "locks" || !strings.Contains(r.name, *only) })
	if *table != "locks" && strings.Contains(mysqlRow, *only) {
		if err := mysqlTable(ctx, out, python); err != nil || len(locks)+len(jobs) == 0 {
			return err
		}
		fmt.Fprintln(out)
	}
	if len(locks)+len(jobs) == 0 {
		return fmt.Errorf("no row's name contains %q", *only)
	}
	if len(locks) > 0 {
		if err := lockTables(ctx, out, locks); err != nil || len(jobs) == 0 {
			return err
		}
		fmt.Fprintln(out)
	}
	return withBaseline(ctx, func(tree string) error { return jobTable(ctx, out, jobs, tree) })
}

func lockTables(ctx context.Context, out io.Writer, selected []comparison) error {
	var idleRows strings.Builder
	fmt.Fprintln(out, "| Client | Pairs/s | Range | Peer | Its pairs/s | Ratio | Server CPU per pair (µs) | The peer's |\n|---|--:|--:|---|--:|--:|--:|--:|")
	for _, c := range selected {
		own, other, err := compare(ctx, c)
		if err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
		fmt.Fprintf(out, "| %s | %.0f | %.0f–%.0f | %s | %.0f | %.2f× | %.0f | %.0f |\n", c.name, own.rate(), slices.Min(own.rates), slices.Max(own.rates),
			c.peerName, other.rate(), own.rate()/other.rate(), own.microsPerPair(), other.microsPerPair())
		if own.idleBytes > 0 {
			fmt.Fprintf(&idleRows, "| %s | %.3f%% | %d MB | %s | %.3f%% | %d MB |\n", c.name, own.idleCPU, own.idleBytes/1e6, c.peerName, other.idleCPU, other.idleBytes/1e6)
		}
	}
	if idleRows.Len() > 0 {
		fmt.Fprintf(out, "\n| Client | Idle CPU | Idle memory | Peer | Its CPU | Its memory |\n|---|--:|--:|---|--:|--:|\n%s", &idleRows)
	}
	return nil
}

// compare measures the two clients of a comparison, each on servers of its own.
func compare(ctx context.Context, c comparison) (own, other *client, err error) {
	own, other = &client{mode: c.mode, tree: "."}, &client{mode: c.peerMode, tree: "."}
	for side, server := range map[*client]localcluster.Server{own: systems.Holdfast{Binary: *holdfastProgram}, other: c.peer.server} {
		if side.mode == engineMode || side.mode == advisoryMode {
			if side.engine, err = pgtest.StartOnDisk(); err != nil {
				return nil, nil, err
			}
			defer side.engine.Stop()
			continue
		}
		if side.servers, err = testbed.Start(ctx, server, testbed.Config{Size: c.peer.nodes}, ""); err != nil {
			return nil, nil, err
		}
		defer side.servers.Close()
	}
	clients := []*client{own, other}
	arguments := func(*client) []string { return []string{"lock-" + rand.Text()[:4], fmt.Sprint(c.callers)} }
	err = withWorkers(ctx, c.program, arguments, clients, func(workers []*worker) error {
		if c.isPinned() {
			if err := pin(ctx, workers); err != nil {
				return err
			}
		}
		return measurePairs(workers, c.warmup)
	})
	if err == nil && c.idle && *idleTime > 0 {
		err = withWorkers(ctx, c.program, arguments, clients, func(workers []*worker) error { return measureIdle(ctx, workers) })
	}
	return own, other, err
}
