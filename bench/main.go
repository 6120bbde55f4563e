package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"holdfast/bench/internal/report"
	"holdfast/bench/internal/systems"
	"holdfast/bench/internal/testbed"
)

// Workloads that need a second process run this program with one of these commands.
const (
	thisProgram        = "/proc/self/exe"
	shardWorkerCommand = "shard-worker"
	generatorCommand   = "generate-load"
)

func main() {
	testbed.Main("bench", func(ctx context.Context) error {
		args := os.Args[1:]
		switch {
		case len(args) == 2 && args[0] == shardWorkerCommand:
			return newShardGroup(args[1], smallShards, shortTTL).runWorker(ctx, 0)
		case len(args) == 4 && args[0] == generatorCommand:
			return generate(ctx, args[1], args[2], args[3])
		}
		return run(ctx, args, os.Stdout, os.Stderr)
	})
}

// settings holds the flags.
type settings struct {
	workloads, systems        string
	holdfast, etcd, zookeeper string
	baseline                  string
	rounds, sessions, keys    int
	duration, attempt         time.Duration
	outDir, profileDir        string
	reportOnly, roundsGiven   bool

	// Each of these applies to one group of workloads.
	bytes, connections, nodes, locks, changes int
	job, rules                                string
	databaseTLS, follower                     bool
}

// roundsOr returns the -rounds flag if it was given, and otherwise a workload's own default.
func (s settings) roundsOr(n int) int {
	if s.roundsGiven {
		return s.rounds
	}
	return n
}

func parseFlags(args []string, stderr io.Writer) (s settings, err error) {
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.StringVar(&s.workloads, "workloads", "", "comma-separated `names` of the workloads or groups to run (default all that have no group)")
	flags.StringVar(&s.systems, "systems", "", "comma-separated `names` of the systems to measure (default all)")
	flags.IntVar(&s.rounds, "rounds", 3, "rounds per workload and system; output, relay and shards have 5 unless it is given.\nThe idle workloads, etcd-api-memory, shards-restart, overload and alerts run once")
	flags.DurationVar(&s.duration, "duration", 2*time.Second, "measured time per round; the idle workloads and the read floods of overload take five times as long")
	flags.DurationVar(&s.attempt, "attempt", 250*time.Millisecond, "time after which a worker retries during a failover")
	flags.IntVar(&s.sessions, "sessions", 10_000, "number of sessions in the idle workloads")
	flags.IntVar(&s.keys, "keys", 100_000, "number of keys in the etcd-api-memory workload")
	flags.StringVar(&s.outDir, "out", "bin/bench-results", "`directory` to merge results, table and plot into; empty to save nothing")
	flags.StringVar(&s.profileDir, "profile", "", "write CPU profiles of the client and the Go servers to this `directory`, and save no results")
	flags.BoolVar(&s.reportOnly, "report", false, "print and render the saved results without measuring")
	flags.StringVar(&s.holdfast, "holdfast", "bin/holdfast", "Holdfast `binary`")
	flags.StringVar(&s.baseline, "baseline", "", "another Holdfast `binary`, whose servers are measured as the system baseline")
	flags.StringVar(&s.etcd, "etcd", "bin/etcd", "etcd `binary`")
	flags.StringVar(&s.zookeeper, "zookeeper", systems.DebianZooKeeper, "ZooKeeper's Java class `path`")
	flags.IntVar(&s.bytes, "bytes", 1e9, "output: size of the output")
	flags.StringVar(&s.job, "job", "", "relay: run only this job, inserts or copy")
	flags.BoolVar(&s.databaseTLS, "tls", false, "relay: connect to the database with SCRAM and verify-full")
	flags.IntVar(&s.connections, "connections", 0, "overload: number of connections, instead of each workload's own")
	flags.IntVar(&s.nodes, "nodes", 1, "overload: number of members; the load goes to the leader")
	flags.BoolVar(&s.follower, "follower", false, "overload: send readers and watches to a follower instead")
	flags.IntVar(&s.locks, "locks", 500_000, "alerts: number of once-for locks; scrapes are also measured at a tenth")
	flags.IntVar(&s.changes, "changes", 12, "alerts: changes of leader; the last one kills it")
	flags.StringVar(&s.rules, "rules", "deploy/prometheus/alerts.yaml", "alerts: `file` of alert rules")
	flags.Usage = func() {
		fmt.Fprintln(stderr, "Usage: bench [flags]")
		flags.PrintDefaults()
		fmt.Fprintln(stderr, "\nWorkloads and their systems:")
		group := ""
		for _, w := range workloads(s) {
			if w.group != group {
				group = w.group
				fmt.Fprintf(stderr, "\nGroup %s, which runs only when named:\n", group)
			}
			fmt.Fprintf(stderr, "  %-16s %s: %s\n", w.name, w.title, strings.Join(w.systemNames(), ", "))
		}
	}
	if err := flags.Parse(args); err != nil {
		return s, err
	}
	flags.Visit(func(f *flag.Flag) { s.roundsGiven = s.roundsGiven || f.Name == "rounds" })
	switch {
	case flags.NArg() > 0:
		return s, fmt.Errorf("unexpected argument %q: bench takes only flags; see -help", flags.Arg(0))
	case min(s.rounds, s.sessions, s.keys, s.nodes, s.changes) < 1 || min(s.duration, s.attempt) <= 0:
		return s, errors.New("-rounds, -sessions, -keys, -nodes, -changes, -duration and -attempt must be positive")
	case min(s.bytes, s.connections, s.locks) < 0:
		return s, errors.New("-bytes, -connections and -locks must not be negative")
	case s.profileDir != "":
		s.outDir = "" // profiling distorts the figures
	}
	return s, checkNames("job", s.job, []string{"inserts", "copy"})
}

// plan returns the selected workloads, each with its selected systems.
func (s settings) plan() (plan []workload, err error) {
	var workloadNames, systemNames []string
	for i, w := range workloads(s) {
		workloadNames = append(workloadNames, w.name, cmp.Or(w.group, w.name))
		systemNames = append(systemNames, w.systemNames()...)
		w.order = i
		w.systems = slices.DeleteFunc(slices.Clone(w.systems), func(sys system) bool { return !selected(s.systems, sys.name) })
		if w.selectedBy(s.workloads) && len(w.systems) > 0 {
			plan = append(plan, w)
		}
	}
	err = errors.Join(checkNames("workload", s.workloads, workloadNames), checkNames("system", s.systems, systemNames))
	if err == nil && len(plan) == 0 {
		err = errors.New("none of the selected workloads runs on the selected systems; see -help")
	}
	return plan, err
}

func selected(list, name string) bool {
	return list == "" || slices.Contains(strings.Split(list, ","), name)
}

func checkNames(kind, list string, known []string) error {
	for name := range strings.SplitSeq(list, ",") {
		if list != "" && !slices.Contains(known, name) {
			choices := slices.Compact(slices.Sorted(slices.Values(known)))
			return fmt.Errorf("unknown %s %q: choose from %s", kind, name, strings.Join(choices, ", "))
		}
	}
	return nil
}

func run(ctx context.Context, args []string, out, progress io.Writer) error {
	s, err := parseFlags(args, progress)
	if err != nil {
		return err
	}
	plan, err := s.plan()
	if err != nil {
		return err
	}
	results, err := report.Load(s.outDir)
	if err != nil {
		return err
	}
	if s.reportOnly && len(results) == 0 {
		return fmt.Errorf("no saved results in %q", s.outDir)
	}
	if err := results.Save(s.outDir); err != nil { // also fails early on a bad directory
		return err
	}
	r := &runner{settings: s, progress: progress, results: results, clusters: make(map[clusterKey]*testbed.Cluster)}
	if !s.reportOnly {
		err = r.run(ctx, plan, out)
	}
	for _, row := range r.results {
		planned := slices.ContainsFunc(plan, func(w workload) bool { return w.name == row.Name })
		if planned || selected(s.workloads, row.Name) {
			fmt.Fprint(out, report.Results{row}.Text())
		}
	}
	if s.outDir != "" {
		fmt.Fprintf(out, "\nResults, table and plot are in %s.\n", s.outDir)
	}
	return err
}
