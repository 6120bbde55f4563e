package pglock

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// Acquires outran the calls that follow them, so releases timed out in their queue.
func TestBurstDoesNotDelayReleases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &share{takes: make(chan struct{}, 4), gives: make(chan struct{}, 4)}
		call := func(function string) time.Duration {
			began := time.Now()
			leave, _ := s.enter(t.Context(), function)
			defer leave()
			<-time.After(10 * time.Millisecond)
			return time.Since(began)
		}
		var jobs sync.WaitGroup
		for range 1000 {
			jobs.Go(func() {
				call("acquire")
				call("confirm")
				if took := call("release"); took > time.Second && !t.Failed() {
					t.Errorf("a release took %v", took)
				}
			})
		}
		jobs.Wait()
	})
}

// In a long burst, calls timed out just after they were sent, and their grants lay unused.
func TestLimitOfACallStartsWithItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := &engine{share: &share{takes: make(chan struct{})}}
		e.command.OwnPool = true
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		c := call{function: "acquire", lock: "a", limit: time.Second}
		if _, err := e.call(ctx, c); err == nil || ctx.Err() == nil {
			t.Errorf("the call has left the queue early: %v", err)
		}
	})
}
