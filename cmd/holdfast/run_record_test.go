//go:build integration

package main

import (
	"fmt"
	"sync"
	"syscall"
	"testing"
	"time"

	"holdfast/engine/cluster"
	"holdfast/internal/client/locker"
	"holdfast/internal/harness/port"
	"holdfast/internal/testkit/testutil"
)

func TestRunRecordsItsAttemptAndSignal(t *testing.T) {
	t.Parallel()
	s := dev(t)
	const tell = `echo "$HOLDFAST_ONCE_FOR/$HOLDFAST_ATTEMPT."; `
	env := append(s.on(), "HOLDFAST_LOCK=outer", "HOLDFAST_ONCE_FOR=inherited", "HOLDFAST_ATTEMPT=9")
	run(t, 0, env, "run", "job", "--", "sh", "-c", tell).prints("/.")
	run(t, 3, env, onceFor("monday", "--", "sh", "-c", tell+"exit 3")...).prints("monday/1.")
	p := start(t, env, onceFor("monday", "--retry-failed", "--", "sh", "-c", tell+`trap 'exit 0' TERM; sleep 1000 & wait`)...).runs("sleep")
	p.signal(syscall.SIGTERM)
	p.expect(143).prints("monday/2.")
	run(t, 0, env, "lock", "get", "job").prints(`"monday" failed`, "exit code 143 after SIGTERM")
}

// Beyond 10,000 keys, a lock forgot the oldest, and they ran again.
func TestLockRemembersManyKeys(t *testing.T) {
	t.Parallel()
	s := startSecured(t, &cluster.Options{TTL: time.Hour}, "serve", "--data", testutil.MemoryDir(t), "--listen", port.For(t))
	client, err := s.client()
	noError(t, err)
	run(t, 0, s.on(), onceFor("first", "--", "true")...)
	var workers sync.WaitGroup
	for w := range 10 {
		workers.Go(func() {
			for i := range 1010 {
				g, err := client.Acquire(t.Context(), "job", cluster.AcquireOptions{OnceFor: fmt.Sprint(w, "/", i)}, locker.ReportsOutcome)
				if err == nil {
					err = g.Release(t.Context())
				}
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	workers.Wait()
	run(t, 0, s.on(), onceFor("monday", "--", "true")...).quiet()
	run(t, 75, s.on(), onceFor("first", "--", "true")...)
}
