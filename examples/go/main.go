// This example waits for a lock, and writes to a fenced file while it holds it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/fence"
	"holdfast/gate/filegate"
)

var (
	servers = flag.String("server", "127.0.0.1:7433", "server addresses, separated by commas")
	lock    = flag.String("lock", "report", "lock name")
	path    = flag.String("file", "report.txt", "file to write")
	ttl     = flag.Int("ttl", 15, "session TTL in seconds")
	steps   = flag.Int("steps", 20, "number of writes, two per second")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx)
	stop()
	if errors.Is(err, holdfast.ErrLost) {
		fmt.Println("lock lost")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	fmt.Println("done")
}

func run(ctx context.Context) error {
	gate, err := filegate.New(ctx, filegate.Config{Path: *path, Lock: *lock})
	if err != nil {
		return err
	}
	// The client sends keepalives in the background, also while it waits for a lock.
	client, err := cluster.Dial(ctx, *servers, &cluster.Options{TTL: time.Duration(*ttl) * time.Second, Label: "Go example"})
	if err != nil {
		return err
	}
	defer client.Close(context.WithoutCancel(ctx))

	fmt.Println("waiting for", *lock)
	// Arm makes the gate refuse all earlier holders before the work starts.
	return client.Locker().Run(ctx, *lock, func(ctx context.Context, grant *holdfast.Grant) error {
		return work(ctx, gate, grant.Token())
	}, holdfast.Arm(gate))
}

// work writes until it is done or ctx ends, which happens when the lock is lost.
func work(ctx context.Context, gate *filegate.Gate, token fence.Token) error {
	for step := 1; step <= *steps; step++ {
		// The process may pause here for longer than its lease. Only the gate can
		// stop the write that follows such a pause.
		err := gate.Replace(ctx, token, func(_ context.Context, file io.Writer) error {
			_, err := fmt.Fprintf(file, "step %d with token %d\n", step, token.Number)
			return err
		})
		if errors.Is(err, fence.ErrRefused) {
			fmt.Println("write refused")
		}
		if err != nil {
			return err
		}
		fmt.Printf("wrote step %d with token %d\n", step, token.Number)
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(500 * time.Millisecond): // stands in for real work
		}
	}
	return nil
}
