//go:build integration && linux

package conformance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"holdfast"
	"holdfast/internal/harness/localcluster"
)

// waitingTTL outlasts the stalls of hundreds of clients on a busy machine. An idle session ends after a sixth of it.
const waitingTTL = time.Minute

// A clientState is the state of a caller when a disturbance begins.
type clientState string

const (
	firstCall clientState = "first" // it has never had a session
	idle      clientState = "idle"  // it has made a call, and its session has since ended as idle
	// queued replaces idle for the command, which makes only one call. It has reached its
	// service and its gate, and waits for another holder.
	queued clientState = "queued"
)

// A waitCase is one caller's way through a disturbance.
type waitCase struct {
	caller language
	call   callKind
	state  clientState
}

func (c waitCase) name() string { return fmt.Sprint(c.caller.name, "/", c.call, "/", c.state) }

// isGoSet reports the one call that cannot be given an explicit wait. Its context has a deadline.
func (c waitCase) isGoSet() bool { return c.caller.name == "go" && c.call == setCall }

func (c waitCase) existsIn(d disturbance) bool {
	if d.states != nil && !slices.Contains(d.states, c.state) {
		return false
	}
	if d.calls != nil && !slices.Contains(d.calls, c.call) {
		return false
	}
	if c.caller.name == runCommand { // it has no sets, and shares its connections with nobody
		return c.state != idle && c.call != setCall && d.target != poolTarget
	}
	return c.state != queued && !(c.isGoSet() && (d.target == serviceTarget || d.target == databaseTarget))
}

func waitCases(d disturbance) (cases []waitCase) {
	for _, caller := range jobCallers {
		for _, call := range []callKind{lockCall, jobCall, electionCall, oncePerCall, setCall} {
			for _, state := range []clientState{firstCall, idle, queued} {
				if c := (waitCase{caller, call, state}); c.existsIn(d) {
					cases = append(cases, c)
				}
			}
		}
	}
	return cases
}

// TestWaiting requires that a brief disturbance costs no work. Calls used to give up after 3 to
// 5 s although they had a longer wait, and a host that could not arm kept the lock from the others.
//
// The cases run side by side, in two groups because all at once would starve each other.
// Those of one disturbance share it, and have their own locks and clients.
func TestWaiting(t *testing.T) {
	hosts := newFleet(t)
	for _, group := range [][]disturbance{disturbances, gateFaults} {
		var running sync.WaitGroup
		for _, d := range group {
			running.Go(func() {
				t.Run(d.name, func(t *testing.T) { newScene(t, d, hosts).run() })
			})
		}
		running.Wait()
	}
}

// A scene is one disturbance, and the cases that go through it.
type scene struct {
	*stage
	disturbance
	cases []waitCase
	fleet fleet

	// The disturbance sets these.
	gateOf         func(lock string) string // of the host that it affects
	healthyGate    string
	damage, repair func()
	hasMet         func(*stage) bool // reports whether the call has run into the damage
	verify         func(*stage)      // checks a call that has done its work; may be nil

	preparing, enduring sync.WaitGroup // count the cases
	damaged, repaired   chan struct{}

	mu       sync.Mutex
	prepared map[string]bool // the callers of the cases that -run has selected
}

func newScene(t *testing.T, d disturbance, hosts fleet) *scene {
	sc := &scene{
		stage: newStage(t, language{}), disturbance: d, cases: waitCases(d), fleet: hosts,
		damaged: make(chan struct{}), repaired: make(chan struct{}), prepared: map[string]bool{},
	}
	defer sc.started()
	// A lone server does the least work for each call, and has no leader to lose on a busy machine.
	sc.use(startCluster(t, func(c *localcluster.Config) { c.Size = 1 }), "")
	sc.awaitNewestVersion()
	d.prepare(sc)
	return sc
}

func (sc *scene) lockOf(c waitCase) string { return sc.lock + "/" + c.name() }

func (sc *scene) run() {
	var cases sync.WaitGroup
	defer cases.Wait()
	defer close(sc.repaired)
	sc.preparing.Add(len(sc.cases))
	sc.enduring.Add(len(sc.cases))
	for _, c := range sc.cases {
		cases.Go(func() {
			prepared, endured := sync.OnceFunc(sc.preparing.Done), sync.OnceFunc(sc.enduring.Done)
			defer endured()
			defer prepared()
			sc.Run(c.name(), func(t *testing.T) {
				s := *sc.stage
				s.T, s.language, s.lock = t, c.caller, sc.lockOf(c)
				s.hostWait = sc.wait
				r := waitRun{s: &s, scene: sc, waitCase: c}
				r.prepare()
				prepared()
				<-sc.damaged
				r.endure()
				endured()
				<-sc.repaired
				r.finish()
			})
		})
	}
	sc.preparing.Wait()
	func() {
		defer close(sc.damaged)
		// All clients in adapters have the scene's lock as their label.
		sc.until("the sessions to end as idle", func() bool { return len(sc.sessions(sc.lock)) == 0 })
		sc.damage()
	}()
	sc.enduring.Wait()
	sc.repair()
}

// A waitRun is the run of one case.
type waitRun struct {
	waitCase
	s     *stage
	scene *scene

	affected host
	healthy  host          // nil if the disturbance affects all hosts
	holder   *rivalRequest // that a queued caller waits for
	began    time.Time
}

func (r *waitRun) prepare() {
	starting <- struct{}{}
	defer func() { <-starting }()
	r.affected = r.open(r.scene.gateOf(r.s.lock))
	if r.scene.healthyGate != "" {
		r.healthy = r.open(r.scene.healthyGate)
	}
	if r.state == queued {
		r.queue()
	}
	r.scene.mu.Lock()
	defer r.scene.mu.Unlock()
	r.scene.prepared[r.caller.name] = true
}

// queue begins the call behind another holder.
func (r *waitRun) queue() {
	r.holder = r.s.rivalHolds()
	r.affected.begin(r.call)
	r.s.until("the call to queue", func() bool { return len(r.s.waiters(r.s.lock)) > 0 })
}

// contend takes the lock once, as soon as the call has given it back.
func (r *waitRun) contend() {
	err := r.s.rival.Locker().Run(r.s.ctx, r.s.lock, func(context.Context, *holdfast.Grant) error { return nil })
	if !errors.Is(err, holdfast.ErrClosed) { // by the call's once-per period
		check(r.s, err)
	}
}

func (r *waitRun) open(gate string) host {
	h := r.scene.fleet.open(r.s, waitingTTL, r.scene.lock, gate)
	if r.state == idle {
		h.begin(lockCall)
		r.wantWork("the earlier call", r.s.result(h))
	}
	return h
}

// endure lets the call run into the damage, and stay there. A healthy host then does its work.
func (r *waitRun) endure() {
	r.began = time.Now()
	switch {
	case r.state == queued:
		r.holder.release()
	case r.scene.contended:
		r.queue()
		r.holder.release()
	default:
		r.affected.begin(r.call)
	}
	r.s.until("the disturbance to meet the call", func() bool {
		p := r.affected.progress()
		return p.ended() || (p.began || r.holder != nil) && r.scene.hasMet(r.s)
	})
	if r.scene.contended {
		r.contend()
	}
	if r.scene.once {
		if !r.scene.hasMet(r.s) {
			r.s.Fatalf("the call has not met the disturbance: %+v", r.affected.progress())
		}
		return
	}
	<-time.After(r.scene.lasts)
	if p := r.affected.progress(); (p.ended() || p.works > 0) && !r.hasUsedUpItsDefault(p) {
		r.s.Fatalf("the call did not wait for the end of the disturbance: %+v", p)
	}
	if r.healthy == nil {
		return
	}
	r.s.until("the healthy host's turn", func() bool {
		r.healthy.begin(r.call)
		// Any grant closes a once-per lock, so the other host's attempts make callers skip.
		return r.s.result(r.healthy).result != "skipped" || r.call != oncePerCall
	})
	r.wantWork("the healthy host's call", r.healthy.progress())
}

// finish requires that the work was done exactly once: for each call, or among all calls for a key or a period.
func (r *waitRun) finish() {
	if r.scene.once { // the attempt and the pause may each last a lease
		r.s.within(2*waitingTTL+patience, "the end of the call", func() bool { return r.affected.progress().ended() })
	}
	p := r.s.result(r.affected)
	r.s.Logf("the call ended after %v: %s", time.Since(r.began).Round(time.Second), p.result)
	switch {
	case r.healthy != nil && slices.Contains([]callKind{jobCall, oncePerCall}, r.call):
		if p.works > 0 || p.result == "ok" {
			r.s.Errorf("both hosts have done the work: %+v", p)
		}
	case !r.hasUsedUpItsDefault(p):
		r.wantWork("the call", p)
	}
	if r.scene.verify != nil {
		r.scene.verify(r.s)
	}
	r.s.awaitFree()
}

// hasUsedUpItsDefault reports whether a call without an explicit wait has rightly given up on its
// pool, because a busy machine has drawn the disturbance out to 30 s.
func (r *waitRun) hasUsedUpItsDefault(p progress) bool {
	return r.isGoSet() && r.scene.target == poolTarget && p.works == 0 && time.Since(r.began) >= 30*time.Second
}

func (r *waitRun) wantWork(call string, p progress) {
	r.s.Helper()
	if p.works != 1 || p.result != "ok" {
		r.s.Fatalf("%s did its work %d times and ended with %q, want once and ok", call, p.works, p.result)
	}
}
