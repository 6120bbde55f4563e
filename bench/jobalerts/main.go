// Command jobalerts checks with a real Prometheus that job alerts keep firing beside many
// once-for locks and through changes of leader, and measures the cost of a scrape.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/harness/localcluster"
)

var (
	binary  = flag.String("holdfast", "bin/holdfast", "the executable")
	rules   = flag.String("rules", "deploy/prometheus/alerts.yaml", "the alert rules")
	locks   = flag.Int("locks", 500_000, "once-for locks; scrapes are also measured at a tenth")
	changes = flag.Int("changes", 12, "changes of leader; the last one kills it")
)

func main() {
	flag.Parse()
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	dir, err := os.MkdirTemp("", "jobalerts-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	members, err := localcluster.Start(ctx, localcluster.Config{Size: 3, Dir: dir, Command: []string{*binary, "serve"}})
	if err != nil {
		return err
	}
	defer members.Close()
	c, err := cluster.Dial(ctx, members.Endpoints(), &cluster.Options{TTL: 5 * time.Minute})
	if err != nil {
		return err
	}
	defer c.Close(ctx)
	b := bench{members, c}
	if err := b.addUnhealthyJobs(ctx); err != nil {
		return err
	}
	p, err := startPrometheus(dir, members.Nodes)
	if err != nil {
		return err
	}
	defer p.Stop()
	for _, step := range []func() error{
		func() error { return b.measure(ctx, 0, *locks/10) },
		func() error { return b.measure(ctx, *locks/10, *locks) },
		p.awaitAlerts,
		func() error { return b.changeLeaders(ctx) },
		p.checkAlerts,
	} {
		if err := step(); err != nil {
			return err
		}
	}
	start := time.Now()
	n, err := c.ClearRuns(ctx, "order/", 0, "bench")
	fmt.Printf("cleared %d runs in %v\n", n, time.Since(start).Round(time.Second))
	return err
}

type bench struct {
	members *localcluster.Cluster
	client  *cluster.Client
}

func (b bench) runJob(ctx context.Context, lock string, outcome ...holdfast.ReleaseOption) error {
	g, err := b.client.Acquire(ctx, lock, cluster.AcquireOptions{OnceFor: "key"})
	if err != nil {
		return err
	}
	return g.Release(ctx, outcome...)
}

func (b bench) addUnhealthyJobs(ctx context.Context) error {
	err := b.members.Nodes[0].Await("a declaration", func() bool {
		_, _, err := b.client.SetJob(ctx, "absent", cluster.Schedule{Every: time.Second}, "bench")
		return err == nil
	})
	return errors.Join(err, b.runJob(ctx, "billing", holdfast.Failed()))
}

func (b bench) lead(ctx context.Context, n *localcluster.Node) error {
	return n.Await("a leadership transfer", func() bool {
		_, err := b.client.TransferLeadership(ctx, n.Name, 0, "bench")
		return err == nil
	})
}

// measure adds orders, and prints the median time of the leader's scrapes.
func (b bench) measure(ctx context.Context, from, to int) error {
	var workers sync.WaitGroup
	errs := make([]error, 500)
	for w := range errs {
		workers.Go(func() {
			for i := from + w; i < to && errs[w] == nil; i += len(errs) {
				errs[w] = b.runJob(ctx, fmt.Sprint("order/", i))
			}
		})
	}
	workers.Wait()
	leader := b.members.Nodes[0]
	if err := errors.Join(append(errs, b.lead(ctx, leader))...); err != nil {
		return err
	}
	var times []time.Duration
	for range 11 {
		<-time.After(1100 * time.Millisecond) // the server caches its survey for a second
		start := time.Now()
		if _, err := get("http://" + leader.Client + "/metrics"); err != nil {
			return err
		}
		times = append(times, time.Since(start))
	}
	slices.Sort(times)
	fmt.Printf("%d locks: a scrape takes %v\n", to, times[len(times)/2].Round(100*time.Microsecond))
	return nil
}

func (b bench) changeLeaders(ctx context.Context) error {
	leader := b.members.Nodes[0]
	for i := 1; i < *changes; i++ {
		leader = b.members.Nodes[i%len(b.members.Nodes)]
		if err := b.lead(ctx, leader); err != nil {
			return err
		}
		<-time.After(3 * time.Second) // out of step with the scrapes
	}
	_ = leader.StopWith(syscall.SIGKILL) // it reports the signal
	<-time.After(15 * time.Second)       // an election and two scrapes
	return nil
}
