//go:build linux

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"holdfast/internal/sleep"
)

// A strike is one fault that happened.
type strike struct {
	kind     string
	from, to int64
	next     int64         // when the next one began, or the run ended
	served   time.Duration // from its end until every task had a grant again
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
	all, lasting, changes := r.selected(faults), r.selected(lastingFaults), r.selected(memberFaults)
	rng.Shuffle(len(lasting), func(i, j int) { lasting[i], lasting[j] = lasting[j], lasting[i] })
	end := now() + int64(r.lasts)
	for round := 1; now() < end && ctx.Err() == nil && !r.broken() && len(all)+len(lasting)+len(changes) > 0; round++ {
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
	kinds := ""
	for i := first; i < len(r.strikes); i++ {
		r.strikes[i].served = took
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
	if err := r.sameStates(ctx); err != nil {
		r.judge.object("equal states", "%v", err)
	}
	e := evidence{history: r.history, ledgers: map[string][]entry{}, problems: r.view.wrong}
	var err error
	if e.events, err = r.watcher.end(ctx); err != nil {
		r.judge.object("grants", "the watcher: %v", err)
	}
	if err := r.keepEvents(e.events); err != nil {
		return err
	}
	if err := readPostgres(ctx, r.db, e.ledgers); err != nil {
		return err
	}
	r.view.ledgers(e.ledgers)
	e.judgeAll(&r.judge)
	r.tells = r.tellsOf()
	r.decided = e.linearizable(&r.judge, r.unlock)
	return nil
}

// keepEvents writes what the watcher was told, for a look at a run that is kept.
func (r *run) keepEvents(events []grantEvent) error {
	var text bytes.Buffer
	for _, ev := range events {
		fmt.Fprintf(&text, "%+v\n", ev)
	}
	return os.WriteFile(filepath.Join(r.dir, "events.txt"), text.Bytes(), 0o644)
}

// sameStates asks the servers for the hashes of their states.
func (r *run) sameStates(ctx context.Context) error {
	cert, key := r.cluster.CA.Files(hubCert)
	argv := inNamespace(r.net.hub, r.binary, "cluster", "status", "--hash", "-o", "json", "--server", r.cluster.Endpoints(),
		"--ca", r.cluster.CA.CertFile(), "--cert", cert, "--key", key)
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return fmt.Errorf("%w: %s", err, exit.Stderr)
	}
	if err != nil {
		return err
	}
	var seen struct {
		HashesEqual *bool `json:"hashes_equal"`
		Members     []struct {
			Hash string `json:"state_hash"`
		} `json:"members"`
	}
	if err := json.Unmarshal(out, &seen); err != nil {
		return err
	}
	hashes := 0
	for _, m := range seen.Members {
		if m.Hash != "" {
			hashes++
		}
	}
	if seen.HashesEqual == nil || !*seen.HashesEqual || hashes != len(r.servers) {
		return fmt.Errorf("%d servers, %d hashes: %s", len(r.servers), hashes, out)
	}
	return nil
}
