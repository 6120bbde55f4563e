//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"time"

	"holdfast/internal/base/sleep"
)

// A strike is one fault that happened.
type strike struct {
	kind     string
	from, to int64
	next     int64         // when the next one began, or the run ended
	served   time.Duration // from its end until every task had a grant again
	writes   int           // accepted in that time
}

// lastingEvery is how many rounds there are to one with a lasting fault, and to one that
// changes the members.
const lastingEvery = 4

// rounds break things until the time is over: one fault at a time, and in one
// of four rounds a second one while the first lasts. Lasting faults take turns, and
// come alone, because they need a healthy majority. After each round everybody
// must be served again.
func (r *run) rounds(ctx context.Context) {
	rng := rand.New(rand.NewPCG(r.seed, uint64(r.settings.servers)))
	all, lasting, changes := r.selected(clusterPlan.drawn), r.selected(clusterPlan.lasting), r.selected(clusterPlan.changes)
	if r.inTurn {
		all, lasting, changes = nil, nil, slices.Concat(all, lasting, changes)
	}
	rng.Shuffle(len(lasting), func(i, j int) { lasting[i], lasting[j] = lasting[j], lasting[i] })
	end := now() + int64(r.lasts)
	for round := 1; !r.hasEnded(end) && ctx.Err() == nil && len(all)+len(lasting)+len(changes) > 0; round++ {
		var chosen []fault
		switch {
		case len(changes) > 0 && (round%lastingEvery == 2 || len(all)+len(lasting) == 0):
			chosen, changes = []fault{changes[0]}, append(changes[1:], changes[0])
		case len(lasting) > 0 && (round%lastingEvery == 0 || len(all) == 0):
			chosen, lasting = []fault{lasting[0]}, append(lasting[1:], lasting[0])
		case rng.IntN(4) == 0:
			chosen = []fault{draw(rng, all), draw(rng, all)}
		default:
			chosen = []fault{draw(rng, all)}
		}
		var group sync.WaitGroup
		first := len(r.strikes)
		for i, f := range chosen {
			own := rand.New(rand.NewPCG(rng.Uint64(), rng.Uint64()))
			group.Go(func() {
				sleep.For(ctx, time.Duration(i)*time.Duration(own.IntN(2000))*time.Millisecond)
				r.strike(ctx, f, own)
			})
		}
		group.Wait()
		r.calm(ctx, first)
		sleep.For(ctx, time.Duration(rng.IntN(1000))*time.Millisecond)
	}
}

// hasEnded reports whether the run has had its faults or its time. A control run continues after
// the first damage, so that each checker has something to find.
func (r *run) hasEnded(end int64) bool {
	switch {
	case r.gated && r.broken():
		return true
	case r.faults > 0:
		return len(r.strikes) >= r.faults
	}
	return now() >= end
}

// selected returns the faults that this run can and shall inject.
func (r *run) selected(list []fault) []fault {
	return slices.DeleteFunc(slices.Clone(list), func(f fault) bool {
		return f.root && !r.real || r.only != nil && !slices.Contains(r.only, f.kind)
	})
}

// broken reports whether something is wrong already, so that going on would
// only bury it.
func (r *run) broken() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.judge.violations) > 0 || len(r.view.wrong) > 0
}

// strike does one fault.
func (r *run) strike(ctx context.Context, f fault, rng *rand.Rand) {
	b := &blow{run: r, rng: rng}
	s := strike{kind: f.kind, from: now()}
	err := f.do(ctx, b)
	b.over()
	s.to = now()
	if errors.Is(err, errTaken) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		r.judge.object("harness", "%s: %v", f.kind, err)
	}
	r.strikes = append(r.strikes, s)
}

// calm waits after faults until everybody is served.
func (r *run) calm(ctx context.Context, first int) {
	r.mu.Lock()
	since, struck := now(), len(r.strikes) > first
	r.mu.Unlock()
	if !struck || ctx.Err() != nil {
		return
	}
	took, err := r.served(ctx, since, patience)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil && ctx.Err() == nil {
		r.judge.object("recovery", "after %s: %v", r.strikes[len(r.strikes)-1].kind, err)
	}
	kinds, writes := "", r.history.acceptedAfter(since)
	for i := first; i < len(r.strikes); i++ {
		r.strikes[i].served, r.strikes[i].writes = took, writes
		kinds += ", " + r.strikes[i].kind
	}
	fmt.Fprintf(r.out, "%6.1fs  %d grants, recovered in %v from: %s\n", float64(now()-r.began)/1e9, len(r.history.grants), took.Round(time.Millisecond), kinds[2:])
}

// finish ends the clients in order, compares the servers and judges.
func (r *run) finish(ctx context.Context) error {
	end := now()
	r.mu.Lock()
	for i := range r.strikes {
		r.strikes[i].next = end
		for _, later := range r.strikes[i+1:] {
			if later.from > r.strikes[i].to {
				r.strikes[i].next = later.from
				break
			}
		}
	}
	r.mu.Unlock()
	for _, c := range r.clients {
		_ = c.Signal(syscall.SIGTERM)
	}
	for _, c := range r.clients {
		// A second SIGTERM would kill a client that has already removed its handler.
		if err := c.Process().WaitOrKill(40 * time.Second); err != nil {
			r.judge.object("processes", "client %s: %v", c.name, err)
		} else if err := c.Process().Wait(); err != nil {
			r.judge.object("processes", "client %s ended with %v: %s", c.name, err, c.Tail())
		}
	}
	r.look()
	e := evidence{history: r.history, ledgers: map[string][]entry{}, problems: r.view.wrong}
	var err error
	if r.tells, err = r.collect(ctx, &e); err != nil {
		return err
	}
	if err := readPostgres(ctx, r.db, e.ledgers); err != nil {
		return err
	}
	r.view.ledgers(e.ledgers)
	e.judgeAll(&r.judge)
	r.decided = e.linearizable(&r.judge, r.unlock)
	return nil
}
