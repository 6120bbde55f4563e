//go:build linux

package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

func main() {
	run := childProcess(os.Args[1:])
	if run == nil {
		run = chaos
	}
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "chaos:", err)
		os.Exit(1)
	}
}

// childProcess returns the function of the child process that args name, or nil.
func childProcess(args []string) func() error {
	switch {
	case len(args) == 2 && args[0] == "worker":
		return func() error { return runWorker(args[1]) }
	case len(args) == 3 && args[0] == "flood":
		return func() error { return runFlood(args[1], args[2]) }
	case len(args) > 0 && (args[0] == "worker" || args[0] == "flood"):
		return func() error { return errors.New("usage: chaos worker SPEC, or chaos flood DIR ENDPOINTS") }
	}
	return nil
}

// chaos reads the flags, and runs each size of cluster.
func chaos() error {
	s := settings{prefix: prefixOf(os.Getpid()), out: os.Stdout, unlock: 10 * time.Second}
	flag.DurationVar(&s.lasts, "for", 3*time.Minute, "total duration")
	flag.IntVar(&s.faults, "faults", 0, "end each run after this many faults, instead of after a duration")
	flag.BoolVar(&s.inTurn, "in-turn", false, "inject one kind of fault after the other, instead of drawing them")
	flag.IntVar(&s.clients, "clients", 4, "number of client processes")
	flag.Uint64Var(&s.seed, "seed", rand.Uint64N(1e9), "seed for the faults and their durations")
	sizes := flag.String("servers", "3,5", "cluster sizes to run, in order")
	binary := flag.String("holdfast", "bin/holdfast", "path of the server binary")
	noGate := flag.Bool("no-gate", false, "bypass the gates and only pause clients; succeeds if the checkers detect the damage")
	keep := flag.Bool("keep", false, "keep the directories of the runs")
	only := flag.String("only", "", "inject only faults whose names contain one of these comma-separated texts")
	flag.Parse()
	if s.faults < 0 || s.clients < 1 {
		return errors.New("-faults must not be negative, and -clients must be at least 1")
	}
	var err error
	if s.binary, err = filepath.Abs(*binary); err != nil {
		return err
	}
	if s.only, err = matchingFaults(*only); err != nil {
		return err
	}
	s.gated, s.real = !*noGate, os.Getuid() == 0
	if *noGate {
		s.only = []string{halfOfClients}
	}
	runs, err := s.eachSize(*sizes)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := sweep(); err != nil {
		return fmt.Errorf("cleaning up after an earlier run: %w", err)
	}
	fmt.Printf("chaos: seed %d\n", s.seed)
	if !s.real {
		fmt.Println("not running as root: skipping namespaces, network faults and disk faults")
	}
	var t table
	for _, one := range runs {
		r, err := once(ctx, one, *keep)
		if err != nil {
			return err
		}
		t.add(r)
		if r.broken() {
			break
		}
	}
	t.print(os.Stdout)
	return t.verdict(s)
}

// matchingFaults returns the kinds whose names contain one of the comma-separated texts, or nil for all.
func matchingFaults(texts string) (kinds []string, err error) {
	if texts == "" {
		return nil, nil
	}
	for _, f := range slices.Concat(clusterPlan.drawn, clusterPlan.lasting, clusterPlan.changes) {
		if slices.ContainsFunc(strings.Split(texts, ","), func(text string) bool { return strings.Contains(f.kind, text) }) {
			kinds = append(kinds, f.kind)
		}
	}
	if kinds == nil {
		return nil, fmt.Errorf("no fault's name contains %q", texts)
	}
	return kinds, nil
}

// eachSize returns the settings for each size of cluster, which share the time.
func (s settings) eachSize(sizes string) (runs []settings, err error) {
	list := strings.Split(sizes, ",")
	s.lasts /= time.Duration(len(list))
	for _, text := range list {
		if s.servers, err = strconv.Atoi(text); err != nil {
			return nil, err
		}
		runs = append(runs, s)
	}
	return runs, nil
}

// heading describes a run.
func (s settings) heading() string {
	length := s.lasts.String()
	if s.faults > 0 {
		length = fmt.Sprint(s.faults, " faults")
	}
	return fmt.Sprintf("%d servers, %d clients, for %s", s.servers, s.clients, length)
}

// once is one cluster from its start to its end.
func once(ctx context.Context, s settings, keep bool) (*run, error) {
	fmt.Fprintln(s.out, s.heading())
	r, err := newRun(ctx, s)
	if err == nil {
		err = r.live(ctx)
	}
	err = errors.Join(err, r.close())
	was := r.dir
	if ctx.Err() == nil && (err != nil || len(r.judge.violations) > 0 && r.gated || keep) {
		r.dir = strings.Replace(r.dir, allPrefix, allPrefix+"kept-", 1) // not to be swept
		err = errors.Join(err, os.Rename(was, r.dir))
		fmt.Fprintln(s.out, "kept for inspection:", r.dir)
		return r, err
	}
	return r, errors.Join(err, os.RemoveAll(r.dir))
}

// live breaks things for as long as it is to last, and judges.
func (r *run) live(ctx context.Context) error {
	observing, stop := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() { defer close(done); r.observe(observing) }()
	_, err := r.served(ctx, r.began, patience)
	if err == nil {
		r.rounds(ctx)
	}
	stop()
	<-done
	if ctx.Err() != nil {
		return errors.New("interrupted")
	}
	if err != nil {
		return err
	}
	return r.finish(ctx)
}
