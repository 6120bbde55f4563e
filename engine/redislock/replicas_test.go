//go:build integration

package redislock_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"holdfast"
	"holdfast/engine/internal/majoritytest"
	"holdfast/engine/redislock"
	"holdfast/internal/testkit/drivertest"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/redistest"
)

// With the option, a lock is granted when the replica has it. If the replica does not
// confirm that, the acquire fails and leaves nothing.
func TestCasebookC69_ReplicasConfirm(t *testing.T) {
	t.Parallel()
	primary, replica := redistest.Start(t), redistest.Start(t)
	replication := drivertest.NewProxy(t, primary.Addr)
	replica.Follow(&redistest.Server{Addr: replication.Addr()})
	l, err := redislock.New(majoritytest.Connect(t, primary.Addr), &holdfast.Options{TTL: 2 * time.Second}, redislock.Replicas(1))
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := lockertest.Close(l); err != nil {
			t.Errorf("close: %v", err)
		}
	}()

	for range 20 {
		h, err := l.Acquire(t.Context(), "invoices")
		if err != nil {
			t.Fatal(err)
		}
		if value, err := replica.Do("GET", key); err != nil || value == "" {
			t.Errorf("granted, and the replica has %q, %v", value, err)
		}
		if err := h.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
	}

	replication.Cut()
	if _, err := l.Acquire(t.Context(), "invoices"); !errors.Is(err, holdfast.ErrUnavailable) || !strings.Contains(err.Error(), "0 of 1") {
		t.Errorf("with a replica that is cut off: %v, want ErrUnavailable and how many confirmed", err)
	}
	if value, err := primary.Do("GET", key); err != nil || value != "" {
		t.Errorf("the acquire failed, and the primary has %q, %v", value, err)
	}
	replication.Restore()
	h, err := l.Acquire(t.Context(), "invoices")
	if err != nil {
		t.Fatal(err)
	}
	if err := h.Release(t.Context()); err != nil {
		t.Error(err)
	}

	if _, err := redislock.New(majoritytest.Connect(t, primary.Addr), nil, redislock.Replicas(0)); !errors.Is(err, holdfast.ErrInvalid) {
		t.Errorf("no replicas: %v, want ErrInvalid", err)
	}
}

// Acquires wait for a replica that is cut off, each on a connection. Who has another
// lock keeps it.
func TestKeepalivesHaveConnections(t *testing.T) {
	t.Parallel()
	primary, replica := redistest.Start(t), redistest.Start(t)
	replication := drivertest.NewProxy(t, primary.Addr)
	replica.Follow(&redistest.Server{Addr: replication.Addr()})
	client := redis.NewClient(&redis.Options{Addr: primary.Addr, PoolSize: 4})
	t.Cleanup(func() { client.Close() })
	const ttl = 4 * time.Second
	l, err := redislock.New(client, &holdfast.Options{TTL: ttl}, redislock.Replicas(1))
	if err != nil {
		t.Fatal(err)
	}
	defer lockertest.Close(l) // the locks end soon anyway
	h, err := l.Acquire(t.Context(), "held")
	if err != nil {
		t.Fatal(err)
	}
	replication.Cut()
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	defer all.Wait()
	defer cancel()
	for i := range 40 {
		all.Go(func() {
			for ctx.Err() == nil {
				if _, err := l.Acquire(ctx, fmt.Sprint("wanted ", i)); err == nil {
					t.Error("granted without the replica")
				}
			}
		})
	}
	select {
	case <-h.Context().Done():
		t.Errorf("lost: %v", context.Cause(h.Context()))
	case <-time.After(3 * ttl):
	}
}
