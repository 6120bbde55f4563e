package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"holdfast/bench/internal/report"
	"holdfast/bench/internal/systems"
	"holdfast/bench/internal/testbed"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout, os.Stderr); err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// settings holds the flags.
type settings struct {
	workloads, systems        string
	holdfast, etcd, zookeeper string
	rounds, sessions, keys    int
	duration, attempt         time.Duration
	outDir, profileDir        string
	reportOnly                bool
}

func parseFlags(args []string, stderr io.Writer) (s settings, err error) {
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.StringVar(&s.workloads, "workloads", "", "comma-separated `names` of the workloads to run (default all)")
	flags.StringVar(&s.systems, "systems", "", "comma-separated `names` of the systems to measure (default all)")
	flags.IntVar(&s.rounds, "rounds", 3, "rounds per workload and system; the idle workloads and etcd-api-memory run once")
	flags.DurationVar(&s.duration, "duration", 2*time.Second, "measured time per round; the idle workloads take five times as long")
	flags.DurationVar(&s.attempt, "attempt", 250*time.Millisecond, "time after which a worker retries during a failover")
	flags.IntVar(&s.sessions, "sessions", 10_000, "number of sessions in the idle workloads")
	flags.IntVar(&s.keys, "keys", 100_000, "number of keys in the etcd-api-memory workload")
	flags.StringVar(&s.outDir, "out", "bin/bench-results", "`directory` to merge results, table and plot into; empty to save nothing")
	flags.StringVar(&s.profileDir, "profile", "", "write CPU profiles of the client and the Go servers to this `directory`, and save no results")
	flags.BoolVar(&s.reportOnly, "report", false, "print and render the saved results without measuring")
	flags.StringVar(&s.holdfast, "holdfast", "bin/holdfast", "Holdfast `binary`")
	flags.StringVar(&s.etcd, "etcd", "bin/etcd", "etcd `binary`")
	flags.StringVar(&s.zookeeper, "zookeeper", systems.DebianZooKeeper, "ZooKeeper's Java class `path`")
	flags.Usage = func() {
		fmt.Fprintln(stderr, "Usage: bench [flags]")
		flags.PrintDefaults()
		fmt.Fprintln(stderr, "\nWorkloads and their systems:")
		for _, w := range workloads(s) {
			fmt.Fprintf(stderr, "  %-16s %s: %s\n", w.name, w.title, strings.Join(w.systemNames(), ", "))
		}
	}
	if err := flags.Parse(args); err != nil {
		return s, err
	}
	switch {
	case flags.NArg() > 0:
		return s, fmt.Errorf("unexpected argument %q: bench takes only flags; see -help", flags.Arg(0))
	case min(s.rounds, s.sessions, s.keys) < 1 || min(s.duration, s.attempt) <= 0:
		return s, errors.New("-rounds, -sessions, -keys, -duration and -attempt must be positive")
	case s.profileDir != "":
		s.outDir = "" // profiling distorts the figures
	}
	return s, nil
}

// plan returns the selected workloads, each with its selected systems.
func (s settings) plan() (plan []workload, err error) {
	var workloadNames, systemNames []string
	for i, w := range workloads(s) {
		workloadNames, systemNames = append(workloadNames, w.name), append(systemNames, w.systemNames()...)
		w.order = i
		w.systems = slices.DeleteFunc(slices.Clone(w.systems), func(sys system) bool { return !selected(s.systems, sys.name) })
		if selected(s.workloads, w.name) && len(w.systems) > 0 {
			plan = append(plan, w)
		}
	}
	slices.Sort(systemNames)
	err = errors.Join(checkNames("workload", s.workloads, workloadNames), checkNames("system", s.systems, slices.Compact(systemNames)))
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
			return fmt.Errorf("unknown %s %q: choose from %s", kind, name, strings.Join(known, ", "))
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
	fmt.Fprint(out, slices.DeleteFunc(r.results, func(row report.Row) bool { return !selected(s.workloads, row.Name) }).Text())
	if s.outDir != "" {
		fmt.Fprintf(out, "\nResults, table and plot are in %s.\n", s.outDir)
	}
	return err
}
