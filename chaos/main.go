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

// chaos reads the flags and runs each size of cluster for its share of the time.
func chaos() error {
	lasts := flag.Duration("for", 3*time.Minute, "total duration")
	sizes := flag.String("servers", "3,5", "cluster sizes to run, in order")
	clients := flag.Int("clients", 4, "number of client processes")
	seed := flag.Uint64("seed", rand.Uint64N(1e9), "seed for the faults and their durations")
	binary := flag.String("holdfast", "bin/holdfast", "path of the server binary")
	noGate := flag.Bool("no-gate", false, "bypass the gates and only pause clients; succeeds if the checkers detect the damage")
	keep := flag.Bool("keep", false, "keep the directories of the runs")
	only := flag.String("only", "", "inject only faults whose names contain one of these comma-separated texts")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := sweep(); err != nil {
		return fmt.Errorf("cleaning up after an earlier run: %w", err)
	}
	path, err := filepath.Abs(*binary)
	if err != nil {
		return err
	}
	s := settings{
		binary: path, prefix: prefixOf(os.Getpid()), clients: *clients, seed: *seed, gated: !*noGate, real: os.Getuid() == 0,
		out: os.Stdout, unlock: 10 * time.Second,
	}
	fmt.Printf("chaos: %v, seed %d\n", *lasts, *seed)
	for _, f := range slices.Concat(faults, lastingFaults, memberFaults) {
		if *only != "" && slices.ContainsFunc(strings.Split(*only, ","), func(text string) bool { return strings.Contains(f.kind, text) }) {
			s.only = append(s.only, f.kind)
		}
	}
	if *only != "" && s.only == nil {
		return fmt.Errorf("no fault's name contains %q", *only)
	}
	if !s.real {
		fmt.Println("not running as root: skipping namespaces, network faults and disk faults")
	}
	if *noGate {
		s.only = []string{halfOfClients}
	}
	list := strings.Split(*sizes, ",")
	var t table
	for _, text := range list {
		if s.servers, err = strconv.Atoi(text); err != nil {
			return err
		}
		s.lasts = *lasts / time.Duration(len(list))
		r, err := once(ctx, s, *keep)
		if err != nil {
			return err
		}
		t.add(r)
		if r.broken() {
			break
		}
	}
	t.print(os.Stdout)
	return t.verdict(*noGate)
}

// once is one cluster from its start to its end.
func once(ctx context.Context, s settings, keep bool) (*run, error) {
	fmt.Fprintf(s.out, "%d servers, %d clients, for %v\n", s.servers, s.clients, s.lasts)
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
