// Command clients compares the Python and Node.js clients with the same language's etcd
// client. One worker acquires and releases a free lock in a loop, at the leader of three
// members that sync to disk. Every client has its default settings. The rounds alternate
// between the clients, and the table shows their medians. New processes then hold one
// lock each, for the idle columns.
//
//	make bench-clients
//
// It runs in the repository root, and needs Linux.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"syscall"
	"time"

	"holdfast/bench/internal/systems"
	"holdfast/bench/internal/testbed"
	"holdfast/internal/harness/localcluster"
	"holdfast/internal/harness/venv"
)

var (
	holdfastProgram = flag.String("holdfast", "bin/holdfast", "the holdfast binary")
	etcdProgram     = flag.String("etcd", "bin/etcd", "the etcd binary")
	rounds          = flag.Int("rounds", 5, "number of rounds")
	duration        = flag.Duration("duration", time.Second, "length of a round, for each client")
	idleTime        = flag.Duration("idle", 10*time.Second, "length of the idle measurement")
)

// A client is one row of the table.
type client struct {
	name     string
	command  []string // starts the worker
	baseline *client  // the etcd client to compare with; nil for those themselves

	addr  string
	rates []float64 // pairs per second, in each round
	cpu   float64   // while idle, in percent of a core
	bytes int64     // resident, while idle
}

func (c *client) median() float64 { return slices.Sorted(slices.Values(c.rates))[len(c.rates)/2] }

func allClients(interpreter string) []*client {
	python := func(mode string) []string { return []string{interpreter, "bench/clients/worker.py", mode} }
	node := func(mode string) []string { return []string{"node", "bench/clients/worker.mjs", mode} }
	pythonEtcd := &client{name: "Python, `etcd3` on etcd", command: python("etcd")}
	nodeEtcd := &client{name: "Node.js, `etcd3` on etcd", command: node("etcd")}
	return []*client{
		{name: "Python, `with`", command: python("sync"), baseline: pythonEtcd},
		{name: "Python, `async with`", command: python("async"), baseline: pythonEtcd},
		pythonEtcd,
		{name: "Node.js, `withLock`", command: node("holdfast"), baseline: nodeEtcd},
		nodeEtcd,
	}
}

func main() {
	log.SetFlags(0)
	flag.Parse()
	if *rounds < 1 || *duration <= 0 || *idleTime <= 0 {
		log.Fatal("-rounds, -duration and -idle must be above 0")
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Stdout)
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, out io.Writer) error {
	python, err := venv.Python()
	if err != nil {
		return err
	}
	var leaders []string
	for _, server := range []localcluster.Server{systems.Holdfast{Binary: *holdfastProgram}, systems.Etcd{Binary: *etcdProgram}} {
		c, err := testbed.Start(ctx, server, testbed.Config{Size: 3}, "")
		if err != nil {
			return err
		}
		defer c.Close()
		leader, _, err := c.Elected(ctx)
		if err != nil {
			return err
		}
		leaders = append(leaders, leader.Client)
	}
	clients := allClients(python)
	for _, c := range clients {
		if c.addr = leaders[0]; c.baseline == nil {
			c.addr = leaders[1]
		}
	}
	if err := withWorkers(ctx, clients, measurePairs); err != nil {
		return err
	}
	if err := withWorkers(ctx, clients, measureIdle); err != nil {
		return err
	}
	fmt.Fprintln(out, "| Client | Pairs per second | Range | Against etcd | Idle CPU | Idle memory |\n|---|--:|--:|--:|--:|--:|")
	for _, c := range clients {
		ratio := ""
		if c.baseline != nil {
			ratio = fmt.Sprintf("%.2f ×", c.median()/c.baseline.median())
		}
		fmt.Fprintf(out, "| %s | %.0f | %.0f–%.0f | %s | %.3f%% | %.0f MB |\n",
			c.name, c.median(), slices.Min(c.rates), slices.Max(c.rates), ratio, c.cpu, float64(c.bytes)/1e6)
	}
	return nil
}

func measurePairs(_ context.Context, workers []*worker) error {
	for round := range 1 + *rounds {
		for _, w := range workers {
			reply, err := w.ask(fmt.Sprint(duration.Seconds()))
			if err != nil {
				return err
			}
			rate, err := strconv.ParseFloat(reply, 64)
			if err != nil {
				return err
			}
			if round > 0 { // the first warms up
				w.rates = append(w.rates, rate)
			}
		}
	}
	return nil
}

func measureIdle(ctx context.Context, workers []*worker) error {
	for _, w := range workers {
		if _, err := w.ask("hold"); err != nil {
			return err
		}
	}
	if err := testbed.Wait(ctx, *idleTime*3/10); err != nil { // until the first keepalive has loaded its code
		return err
	}
	began, before := time.Now(), make([]time.Duration, len(workers))
	for i, w := range workers {
		before[i] = w.cpuTime()
	}
	if err := testbed.Wait(ctx, *idleTime); err != nil {
		return err
	}
	for i, w := range workers {
		usage, err := testbed.ReadUsage(w.process.PID())
		if err != nil {
			return err
		}
		w.cpu, w.bytes = 100*float64(w.cpuTime()-before[i])/float64(time.Since(began)), usage.Resident
		if _, err := w.ask("release"); err != nil {
			return err
		}
	}
	return nil
}
