package gap

import (
	"context"
	"fmt"
	"io"
	"syscall"
	"time"

	"holdfast/bench/internal/failover"
	"holdfast/bench/internal/testbed"
)

// Options configures [Measure].
type Options struct {
	// Kills and Stops are the numbers of rounds with SIGKILL and then SIGTERM.
	Kills, Stops int
	// Workers is the number of workers. They share a client and have a lock each.
	Workers int
	// Attempt is the time after which a worker gives up and retries.
	Attempt time.Duration
	// Dir is the parent of the nodes' temporary data directory.
	Dir string
	// Progress receives one line per round.
	Progress io.Writer
}

// A Result holds the measurements of one service.
type Result struct {
	Service      string
	PerSecond    float64 // acquires per second before the first signal
	Kills, Stops []Outage
	// Failed counts failed attempts by error message.
	Failed map[string]int
}

// An Outage is the effect of one leader failure.
type Outage struct {
	// Gap is the longest time in which no worker was granted a lock.
	Gap time.Duration
	// Leader is the time until another node reported being leader, polled every 20 ms.
	Leader time.Duration
	// All is the time until every worker had two more grants. The first may
	// already have been in flight.
	All time.Duration
}

// Measure starts three nodes of s and repeatedly ends the leader under load. The
// node is restarted and catches up before the next round.
func Measure(ctx context.Context, s Service, o Options) (r Result, err error) {
	r.Service = s.Name()
	cluster, err := testbed.Start(ctx, server{s}, testbed.Config{Size: 3}, o.Dir)
	if err != nil {
		return r, fmt.Errorf("starting %s: %w", s.Name(), err)
	}
	defer cluster.Close()
	openCtx, cancel := context.WithTimeout(ctx, testbed.Timeout)
	defer cancel()
	client, err := s.Open(openCtx, nodesOf(cluster.Nodes...))
	if err != nil {
		return r, fmt.Errorf("%s: %w", s.Name(), err)
	}
	probe := failover.Start(ctx, cluster, client, o.Workers, o.Attempt)
	defer func() { r.Failed = probe.Stop() }()
	if r.PerSecond, err = probe.Rate(ctx); err != nil {
		return r, err
	}
	for i := range o.Kills + o.Stops {
		sig, name, list, total := syscall.SIGKILL, "kill -9", &r.Kills, o.Kills
		if i >= o.Kills {
			sig, name, list, total = syscall.SIGTERM, "SIGTERM", &r.Stops, o.Stops
		}
		out, err := probe.Interrupt(ctx, sig, 3*time.Second)
		if err != nil {
			return r, fmt.Errorf("%s, %s %d: %w", s.Name(), name, len(*list)+1, err)
		}
		*list = append(*list, Outage(out))
		fmt.Fprintf(o.Progress, "%s: %s %d of %d: gap %s, new leader after %s, all workers served after %s\n",
			s.Name(), name, len(*list), total, millis(out.Gap), millis(out.Leader), millis(out.All))
	}
	return r, nil
}
