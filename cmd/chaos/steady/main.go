//go:build unix

// Command steady runs a cluster of three for a long time, under light load and with an
// occasional fault, while one lock is held throughout. It fails if that lock is lost, or
// if a member's memory, goroutines, descriptors or disk use keep growing.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/base/sleep"
	"holdfast/internal/harness/localcluster"
)

func main() {
	length := flag.Duration("for", 90*time.Minute, "duration of the run")
	binary := flag.String("holdfast", "bin/holdfast", "path of the server binary")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	err := run(ctx, *binary, *length)
	if stop(); err != nil {
		fmt.Fprintln(os.Stderr, "steady:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, binary string, length time.Duration) error {
	dir, err := os.MkdirTemp("", "holdfast-steady-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	c, err := localcluster.Start(ctx, localcluster.Config{Size: 3, Dir: dir, Command: []string{binary, "serve"}, Flags: []string{"--snapshot-every", "2000"}})
	if err != nil {
		return err
	}
	defer c.Close()
	client, err := cluster.Dial(ctx, c.Endpoints(), &cluster.Options{Label: "holder"})
	if err != nil {
		return err
	}
	defer client.Close(ctx)
	held, err := client.Locker().Acquire(ctx, "held", holdfast.UntilClose())
	if err != nil {
		return err
	}
	fmt.Println("holding", held.Token())

	running, stop := context.WithTimeout(ctx, length)
	defer stop()
	defer context.AfterFunc(held.Context(), stop)()
	var tasks sync.WaitGroup
	var grants atomic.Int64
	var samples []sample
	tasks.Go(func() { load(running, c.Endpoints(), &grants) })
	tasks.Go(func() { samples = measure(running, c, length/180) })
	faults, err := injectFaults(running, c, client, length/30)
	stop()
	tasks.Wait()
	if err := errors.Join(err, held.Err(), ctx.Err()); err != nil {
		return err
	}
	lock, err := client.Get(ctx, "held", cluster.GetOptions{})
	if err != nil {
		return err
	}
	if len(lock.Holders) != 1 || lock.Holders[0].Token != held.Token() {
		return fmt.Errorf("the lock's holders are %+v", lock.Holders)
	}
	fmt.Printf("still holding %v after %v, %d faults and %d other grants\n", held.Token(), length, faults, grants.Load())
	return report(os.Stdout, samples)
}

// load takes five locks a second, each with a new name, and changes clients every ten seconds.
func load(ctx context.Context, endpoints string, grants *atomic.Int64) {
	for sleep.For(ctx, time.Second) {
		client, err := cluster.Dial(ctx, endpoints, nil)
		if err != nil {
			continue
		}
		for i := 0; i < 50 && sleep.For(ctx, 200*time.Millisecond); i++ {
			if g, err := client.Acquire(ctx, fmt.Sprint("load/", grants.Load()), cluster.AcquireOptions{Value: make([]byte, 100)}); err == nil {
				grants.Add(1)
				_ = g.Release(ctx) // it is retried in the background
			}
		}
		_ = client.Close(ctx)
	}
}

// injectFaults applies one fault per interval until ctx ends. The first node is never
// restarted, so that its figures would show a leak.
func injectFaults(ctx context.Context, c *localcluster.Cluster, client *cluster.Client, interval time.Duration) (count int, err error) {
	for ; err == nil && sleep.For(ctx, interval); count++ {
		switch n := c.Nodes[count%3]; {
		case count%4 == 0:
			_, _ = client.TransferLeadership(ctx, n.Name, 0, "steady") // it may be refused just after a fault
		case count%2 == 0 && n != c.Nodes[0]:
			n.Kill()
			sleep.For(ctx, 5*time.Second)
			err = n.Start()
		default:
			if leader, _ := c.FindLeader(ctx); leader != nil {
				err = leader.Signal(syscall.SIGSTOP)
				sleep.For(ctx, 8*time.Second)
				err = errors.Join(err, leader.Signal(syscall.SIGCONT))
			}
		}
	}
	return count, err
}
