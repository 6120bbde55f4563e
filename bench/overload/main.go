// Command overload checks a real server under load that must not cost locks:
// looping readers, unread watches, and many connections to a leader that is paused
// every second. It prints one line per scenario, and fails if a holder loses its
// lock, the server exceeds 300 MB beside readers or watches, or expiry is late.
//
//	go run ./bench/overload -holdfast bin/holdfast
//
// It needs Linux, and a limit on open files above the number of connections.
package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"connectrpc.com/connect"

	pb "holdfast/wire/holdfastv1"
)

const (
	ttl      = 3 * time.Second
	holders  = 10
	maxMB    = 300
	pauseFor = 250 * time.Millisecond
)

var (
	binary    = flag.String("holdfast", "bin/holdfast", "the holdfast binary")
	scenarios = flag.String("run", "readers=100,readers=1000,watches=200,pauses=10000", "scenarios, each with its number of connections")
	duration  = flag.Duration("for", 10*time.Second, "how long readers and watches run")
	nodes     = flag.Int("nodes", 1, "number of members; the load goes to the leader")
	follower  = flag.Bool("follower", false, "send readers and watches to a follower instead")
	loadAddr  = flag.String("load", "", "internal: generate the load of one scenario at this address")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := 0
	for scenario := range strings.SplitSeq(*scenarios, ",") {
		if err := run(ctx, scenario); err != nil {
			fmt.Fprintf(os.Stderr, "%s: FAILED: %v\n", scenario, err)
			code = 1
		}
	}
	stop()
	os.Exit(code)
}

func run(ctx context.Context, scenario string) error {
	kind, count, _ := strings.Cut(scenario, "=")
	n, err := strconv.Atoi(count)
	if err != nil || n < 0 || *nodes < 1 || loads[kind] == nil {
		return errors.New("want readers=N, watches=N or pauses=N, and at least one node")
	}
	if *loadAddr != "" {
		return generate(loads[kind], *loadAddr, n)
	}
	ctx, cancel := context.WithTimeout(ctx, *duration+2*time.Minute)
	defer cancel()
	b := &testbed{scenario: scenario}
	defer b.close()
	if err := b.start(ctx); err != nil {
		return err
	}
	switch kind {
	case "pauses":
		return b.pauses(ctx, n)
	case "watches":
		return b.flood(ctx, 2000)
	}
	return b.flood(ctx, 1000)
}

// flood stores values of 4 KiB, and holds locks while the load reads them.
func (b *testbed) flood(ctx context.Context, values int) error {
	rpc, value := b.leader.RPC(), make([]byte, 4096)
	for i := range values {
		rand.Read(value)
		if _, err := rpc.Put(ctx, connect.NewRequest(&pb.PutRequest{Lock: fmt.Sprint("value/", i), Value: value})); err != nil {
			return err
		}
	}
	if err := b.hold(ctx); err != nil {
		return err
	}
	target := b.leader
	for _, m := range b.cluster.Nodes {
		if *follower && m != b.leader {
			target = m
		}
	}
	stop, err := b.startLoad(ctx, target)
	if err != nil {
		return err
	}
	sleep(ctx, *duration)
	summary := stop()
	peak, err := b.peakMB()
	fmt.Printf("%-14s %d of %d holders lost; peak %d MB; %s\n", b.scenario, b.lost(), holders, peak, summary)
	if b.lost() > 0 || peak >= maxMB {
		return fmt.Errorf("want no lost holder and under %d MB", maxMB)
	}
	return cmp.Or(err, ctx.Err())
}

// pauses measures how long a waiter takes to replace a holder that never renews.
func (b *testbed) pauses(ctx context.Context, streams int) error {
	stop, err := b.startLoad(ctx, b.leader)
	if err != nil {
		return err
	}
	defer stop()
	for deadline := time.Now().Add(10 * time.Second); b.streams(ctx) < streams && sleep(ctx, 100*time.Millisecond); {
		if time.Now().After(deadline) {
			return fmt.Errorf("only %d streams are open: the leader may have changed during setup", b.streams(ctx))
		}
	}
	if err := b.hold(ctx); err != nil {
		return err
	}
	began := time.Now()
	if err := b.acquire(ctx, ttl); err != nil {
		return err
	}
	wait, cancel := context.WithTimeout(ctx, 6*ttl)
	var paused time.Duration
	var pauser sync.WaitGroup
	pauser.Go(func() {
		for process := b.leader.Process(); sleep(wait, time.Second-pauseFor); {
			at := time.Now()
			_ = process.Signal(syscall.SIGSTOP) // if it is gone, the acquire fails
			sleep(wait, pauseFor)
			_ = process.Signal(syscall.SIGCONT)
			paused += time.Since(at)
		}
	})
	err = b.acquire(wait, time.Minute)
	took := time.Since(began)
	cancel()
	if pauser.Wait(); err != nil {
		return fmt.Errorf("no grant after %.1f s: %w", took.Seconds(), err)
	}
	fmt.Printf("%-14s %d of %d holders lost; dead holder replaced after %.1f s (limit %.1f s, with %.1f s paused); %d streams open\n",
		b.scenario, b.lost(), holders, took.Seconds(), (2*ttl + paused).Seconds(), paused.Seconds(), b.streams(ctx))
	if b.lost() > 0 || took > 2*ttl+paused {
		return errors.New("want no lost holder and a grant within the limit")
	}
	return nil
}

// sleep reports whether d passed before ctx ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
