package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"holdfast/bench/internal/report"
	"holdfast/bench/internal/testbed"
	"holdfast/internal/testkit/pgtest"
)

// A client is one side of a comparison, with its results.
type client struct {
	mode    string
	tree    string           // the source tree of Holdfast's client
	servers *testbed.Cluster // nil if the database provides the lock
	engine  *pgtest.Cluster  // set if it does so in the table of locks
	pooler  *pgtest.Bouncer  // in front of engine; may be nil
	dsn     string           // of the database that jobs update

	rates     []float64 // pairs per second, in each round
	pairs     int       // in all rounds
	serverCPU time.Duration
	idleCPU   float64 // in percent of a core
	idleBytes int64   // resident
}

func (c *client) rate() float64 { return report.Median(c.rates) }

func (c *client) microsPerPair() float64 {
	return float64(c.serverCPU.Microseconds()) / float64(c.pairs)
}

// usedCPU returns the CPU time that the client's servers have used so far.
func (c *client) usedCPU() (time.Duration, error) {
	switch {
	case c.servers != nil:
		usage, err := testbed.ReadUsage(c.servers.PIDs()...)
		return usage.CPU, err
	case c.engine != nil:
		return databaseCPU(c.engine)
	}
	return 0, nil
}

// inTurns returns the sides once for each round. Their order affects the rates, so it alternates.
func inTurns[T any](sides []T) (turns []T) {
	sides = slices.Clone(sides)
	for range *rounds {
		turns = append(turns, sides...)
		slices.Reverse(sides)
	}
	return turns
}

func measurePairs(workers []*worker, warmup time.Duration) error {
	for _, w := range workers {
		if _, err := w.countPairs(warmup); err != nil {
			return err
		}
	}
	for _, w := range inTurns(workers) {
		before, err := w.usedCPU()
		if err != nil {
			return err
		}
		began := time.Now()
		pairs, err := w.countPairs(*duration)
		if err != nil {
			return err
		}
		w.rates = append(w.rates, float64(pairs)/time.Since(began).Seconds())
		w.pairs += pairs
		after, err := w.usedCPU()
		if err != nil {
			return err
		}
		w.serverCPU += after - before
	}
	return nil
}

func (w *worker) countPairs(d time.Duration) (int, error) {
	reply, err := w.ask(fmt.Sprint(d.Seconds()))
	if err != nil {
		return 0, err
	}
	pairs, err := strconv.Atoi(reply)
	w.reported += pairs
	return pairs, err
}

func measureIdle(ctx context.Context, workers []*worker) error {
	for _, w := range workers {
		if _, err := w.ask("hold"); err != nil {
			return err
		}
	}
	// A new process goes on compiling and collecting garbage for a while.
	if err := testbed.Wait(ctx, 3**idleTime); err != nil {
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
		w.idleCPU, w.idleBytes = 100*float64(w.cpuTime()-before[i])/float64(time.Since(began)), usage.Resident
		if _, err := w.ask("release"); err != nil {
			return err
		}
	}
	return nil
}
