package load

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"holdfast/bench/internal/report"
	"holdfast/bench/internal/testbed"
)

// OpenLoop starts pairs at random instants, whether or not earlier ones have finished, as
// independent users would. An acquire's latency counts from its scheduled start, so a
// stall is charged to every request that it delays.
type OpenLoop struct {
	Rate float64 // mean pairs per second
	// Name returns the lock for the nth pair. The names must differ.
	Name             func(n int) string
	Warmup, Duration time.Duration
	// Servers are the processes whose CPU time is recorded.
	Servers []int
	// OnStart, if not nil, is called at the end of the warm-up.
	OnStart func()
}

// Run measures one round, whose value is pairs per second. Any failed call fails the round.
func (o OpenLoop) Run(ctx context.Context, pool *Pool) (round report.Round, err error) {
	defer context.AfterFunc(ctx, pool.Close)() // interrupts clients that ignore contexts
	first := make([]time.Duration, warmPairs*len(pool.Sessions))
	warmup, measured := append(first, arrivals(o.Rate, o.Warmup)...), arrivals(o.Rate, o.Duration)
	if _, err := o.play(ctx, pool, warmup, 0); err != nil {
		return round, fmt.Errorf("warming up: %w", err)
	}
	if o.OnStart != nil {
		o.OnStart()
	}
	var latencies []time.Duration
	start := time.Now()
	client, servers, err := CPU(o.Servers, func() (err error) {
		latencies, err = o.play(ctx, pool, measured, len(warmup))
		return err
	})
	if err != nil {
		return round, err
	}
	elapsed, n := time.Since(start), len(latencies)
	slices.Sort(latencies)
	return report.Round{
		Value: float64(n) / elapsed.Seconds(), P50: latencies[n/2], P99: latencies[n*99/100],
		ClientCPU: client / time.Duration(n), ServerCPU: servers / time.Duration(n),
		Note: fmt.Sprintf("slowest acquire %s ms", report.Number(latencies[n-1].Seconds()*1000)),
	}, nil
}

// arrivals returns the instants of a Poisson process from 0 until d. Every system
// gets the same ones.
func arrivals(rate float64, d time.Duration) []time.Duration {
	random := rand.New(rand.NewPCG(1, 2))
	instants := []time.Duration{0}
	for {
		next := instants[len(instants)-1] + time.Duration(random.ExpFloat64()/rate*float64(time.Second))
		if next >= d {
			return instants
		}
		instants = append(instants, next)
	}
}

// play starts a pair at each instant, with names numbered from firstName, and returns
// the latencies when all have finished.
func (o OpenLoop) play(ctx context.Context, pool *Pool, instants []time.Duration, firstName int) ([]time.Duration, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	latencies := make([]time.Duration, len(instants))
	var wg sync.WaitGroup
	start := time.Now()
	for i, at := range instants {
		if testbed.Wait(ctx, at-time.Since(start)) != nil {
			break
		}
		wg.Go(func() {
			lock, err := pool.Sessions[i%len(pool.Sessions)].Acquire(ctx, o.Name(firstName+i))
			if err != nil {
				fail(fmt.Errorf("acquire: %w", err))
				return
			}
			latencies[i] = time.Since(start) - at
			if err := lock.Release(ctx); err != nil {
				fail(fmt.Errorf("release: %w", err))
			}
		})
	}
	wg.Wait()
	return latencies, context.Cause(ctx)
}
