//go:build linux

package main

import (
	"context"
	"fmt"
	"sync"
	"syscall"
	"time"

	"holdfast/engine/cluster"
	"holdfast/internal/harness/proc"
)

const (
	idleClients  = 1000
	floodReaders = 100
	floodValues  = 200
)

// withClients connects up to n clients from the hub, runs fn and closes them.
// Another fault may be active, so failures to connect are tolerated.
func (b *blow) withClients(ctx context.Context, n int, fn func([]*cluster.Client) error) error {
	var clients []*cluster.Client
	dialing, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	for len(clients) < n {
		c, err := cluster.Dial(dialing, b.cluster.Endpoints(), &cluster.Options{Label: "load", TLSNow: b.tls.Client, Dialer: b.net.dial})
		if err != nil {
			break
		}
		defer c.Close(ctx)
		clients = append(clients, c)
	}
	if len(clients) == 0 {
		return errTaken
	}
	return fn(clients)
}

// idleConnections kills a client and then pauses the leader every second, with many
// connections open. The dead client's locks must pass on while the pauses continue.
func idleConnections(ctx context.Context, b *blow) error {
	return b.withClients(ctx, idleClients, func([]*cluster.Client) error {
		leader, err := b.lead(ctx)
		if err != nil {
			return err
		}
		var pauses sync.WaitGroup
		defer pauses.Wait()
		pausing, stop := context.WithCancel(ctx)
		defer stop()
		pauses.Go(func() {
			for more := true; more; more = pause(pausing, 750*time.Millisecond) {
				_ = leader.Signal(syscall.SIGSTOP)
				pause(pausing, 250*time.Millisecond)
				_ = leader.Signal(syscall.SIGCONT)
			}
		})
		if err := killClient(ctx, b); err != nil {
			return err
		}
		return b.requireService(ctx)
	})
}

// readFlood has many clients list large values in a loop.
func readFlood(ctx context.Context, b *blow) error {
	return b.withClients(ctx, floodReaders, func(clients []*cluster.Client) error {
		filling, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		for i := range floodValues {
			_, _ = clients[0].Put(filling, fmt.Sprint("filler/flood/", i), make([]byte, 4096), cluster.PutOptions{IfRevision: new(uint64)})
		}
		var readers sync.WaitGroup
		defer readers.Wait()
		reading, stop := context.WithCancel(ctx)
		defer stop()
		for _, c := range clients {
			readers.Go(func() {
				for pause(reading, time.Millisecond) {
					_, _ = c.LockPage(reading, "filler/", "", cluster.ListOptions{PageSize: 1000})
				}
			})
		}
		pause(ctx, b.between(ttl, 2*ttl))
		return b.requireService(ctx)
	})
}

// stalledLogs blocks the log output of every server, and pauses the leader so that
// all have an election to log.
func stalledLogs(ctx context.Context, b *blow) error {
	leader := b.leader(ctx)
	servers, err := b.some(len(b.servers))
	if err != nil || leader == nil {
		return errTaken
	}
	for _, v := range servers {
		defer v.output.stall()()
	}
	b.stop(ctx, []*proc.Process{leader.Process()})
	return b.requireService(ctx)
}

// requireService waits until every client is served while the fault is still active.
// It allows for a second fault in the same round.
func (b *blow) requireService(ctx context.Context) error {
	if _, err := b.served(ctx, now(), 2*patience); err != nil && ctx.Err() == nil {
		return fmt.Errorf("no service during the fault: %w", err)
	}
	return nil
}
