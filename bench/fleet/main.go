// Fleet measures what a change of leader costs thousands of separate clients, on three
// members with mutual TLS and the default TTL. Run it with make bench-fleet.
//
// The clients run in worker processes, which read the servers and certificates from the
// HOLDFAST_* variables. For each line of input, a worker creates a client, prints "asked",
// and waits for the lock of that name. It then prints "held", "lost REASON" or
// "failed REASON".
//
// Connections are counted by the kernel, so nothing else may run on the machine.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"
	"time"

	"holdfast/bench/internal/testbed"
)

var (
	holdfastProgram = flag.String("holdfast", "bin/holdfast", "the Holdfast executable")
	etcdProgram     = flag.String("etcd", "bin/etcd", "the etcd executable")
	goWorker        = flag.String("goworker", "bin/fleet-worker", "the built bench/fleet/goworker")
	tree            = flag.String("tree", ".", "the source tree with the built Python, Node.js and Java clients")
	kindNames       = flag.String("kinds", "go,etcd", "the clients to measure: go, etcd, python, node, java")
	eventNames      = flag.String("events", "kill,freeze,rolling", "what happens to them, in order: idle, kill, stop, freeze, rolling, restart, jobs")
	holders         = flag.Int("holders", 3000, "clients that hold a lock; a tenth as many wait for one")
	doubleUpTo      = flag.Int("double", 0, "double the holders, up to this number, until locks are lost")
	processes       = flag.Int("processes", 3, "worker processes")
	jobs            = flag.Int("jobs", 500, "'holdfast run' commands of the event jobs")
	settle          = flag.Duration("settle", 15*time.Second, "pause before each event")
	window          = flag.Duration("window", 25*time.Second, "how long the clients are observed after an event")
	rollingPause    = flag.Duration("rolling-pause", 0, "pause between the members of a rolling restart")
	verbose         = flag.Bool("v", false, "print the state of the fleet and its use of CPU every two seconds")
	outputDir       = flag.String("out", "", "a directory for the members' logs and their CPU profiles of each event")
)

func main() {
	flag.Parse()
	testbed.Main("fleet", run)
}

func run(ctx context.Context) error {
	workers := map[string][]string{
		"go":     {*goWorker, "holdfast"},
		"etcd":   {*goWorker, "etcd"},
		"python": {"clients/python/.venv/bin/python", "bench/fleet/worker.py"},
		"node":   {"node", "bench/fleet/worker.mjs"},
		"java":   {"clients/java/bench/worker", "Fleet"},
	}
	if *holders < 1 || *processes < 1 {
		return errors.New("-holders and -processes must be positive")
	}
	for kind := range strings.SplitSeq(*kindNames, ",") {
		for name := range strings.SplitSeq(*eventNames, ",") {
			if workers[kind] == nil || events[name] == nil || kind == "etcd" && name == "jobs" {
				return fmt.Errorf("there is no event %q for clients of kind %q: see -help", name, kind)
			}
		}
	}
	var failures error
	for kind := range strings.SplitSeq(*kindNames, ",") {
		for n, lost := *holders, 0; n <= max(*holders, *doubleUpTo) && lost == 0; n *= 2 {
			var err error
			if lost, err = measure(ctx, kind, workers[kind], n); err != nil {
				failures = errors.Join(failures, fmt.Errorf("%s, %d holders: %w", kind, n, err))
				break
			}
		}
	}
	return failures
}
