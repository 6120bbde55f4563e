//go:build integration && linux

package conformance

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/harness/localcluster"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/testwait"
)

const (
	// longTTL outlasts the stalls of a busy machine. Its keepalives leave every 5 s.
	longTTL = 30 * time.Second
	// shortTTL is for scenarios in which the lease expires.
	shortTTL = 12 * time.Second
	// patience bounds the wait for an event. It only ends a test that has failed.
	patience = testwait.Timeout
)

// missedDeadline lists the causes of a loss by the client's own clock. Which one it
// reports depends on whether the process was also stalled.
var missedDeadline = []string{"unreachable", "expired"}

// A stage is one run of a scenario, in one language.
type stage struct {
	*testing.T
	ctx      context.Context
	language language
	cluster  *localcluster.Cluster
	engine   *engine // if set, there is no cluster
	// rival is a Go client in this process. It competes for locks, observes and revokes.
	rival  *cluster.Client
	lock   string // no other stage uses this name or those below it
	actors []*actor
	// hostWait replaces the constant of that name for the calls of hosts, unless it is 0.
	hostWait time.Duration
	// omitsLogs keeps the adapters' standard error out of a failure's output.
	omitsLogs bool
	// wrapper precedes the command of each adapter.
	wrapper []string
	// started lets another stage start. It is called when the first adapter is ready.
	started func()
}

var (
	stages atomic.Int64
	// starting limits the stages that start at once, which would starve the running ones.
	starting = make(chan struct{}, 4)
)

func newStage(t *testing.T, l language) *stage {
	check(t, noteSources())
	if l.prepare != nil {
		check(t, l.prepare())
	}
	starting <- struct{}{}
	started := sync.OnceFunc(func() { <-starting })
	t.Cleanup(started)
	ctx, cancel := context.WithTimeout(t.Context(), 5*patience)
	t.Cleanup(cancel)
	return &stage{T: t, ctx: ctx, language: l, lock: fmt.Sprint("stage", stages.Add(1)), started: started}
}

// use selects the stage's cluster.
func (s *stage) use(c *localcluster.Cluster, operatorToken string) {
	options := &cluster.Options{
		TTL: 10 * time.Minute, KeepaliveInterval: 10 * time.Second, OpenTimeout: patience,
		Label: "rival", TLS: c.ClientTLS, OperatorToken: operatorToken,
	}
	rival := must(cluster.Dial(s.ctx, c.Endpoints(), options))(s)
	s.Cleanup(func() { _ = lockertest.Close(rival) })
	s.cluster, s.rival = c, rival
}

// finish ends a scenario: no holder, waiter or session may be left.
func (s *stage) finish() {
	for _, a := range s.actors {
		a.finish()
	}
}

// wantError requires an event to have one of the errors, where "" means none.
func (s *stage) wantError(e event, errors ...string) {
	s.Helper()
	if !slices.Contains(errors, e.Error) {
		s.Fatalf("got %+v, want an error in %q", e, errors)
	}
}

func (s *stage) get(lock string) *cluster.Lock {
	s.Helper()
	if s.engine != nil {
		return s.engine.get(lock)
	}
	state, err := s.rival.Get(s.ctx, lock, cluster.GetOptions{})
	if errors.Is(err, holdfast.ErrNotFound) {
		return &cluster.Lock{}
	}
	return must(state, err)(s)
}

// holders returns the labels of a lock's holders.
func (s *stage) holders(lock string) (labels []string) {
	s.Helper()
	for _, h := range s.get(lock).Holders {
		labels = append(labels, h.Label)
	}
	return labels
}

// waiters returns the labels in a lock's queue.
func (s *stage) waiters(lock string) (labels []string) {
	s.Helper()
	for _, w := range s.get(lock).Queue {
		labels = append(labels, w.Label)
	}
	return labels
}

func (s *stage) sessions(label string) (found []*cluster.Session) {
	s.Helper()
	if s.language.double {
		return nil
	}
	if s.engine != nil {
		return s.engine.sessions(label)
	}
	for session, err := range s.rival.Sessions(s.ctx, cluster.ListOptions{PageSize: 1000}) {
		if must(session, err)(s).Label == label {
			found = append(found, session)
		}
	}
	return found
}

// until polls a condition that may take many seconds. Unlike testwait it backs off, because
// a hundred scenarios wait at once.
func (s *stage) until(what string, cond func() bool) {
	s.Helper()
	s.within(patience, what, cond)
}

// within is until with another limit.
func (s *stage) within(limit time.Duration, what string, cond func() bool) {
	s.Helper()
	began := time.Now()
	for pause := 10 * time.Millisecond; !cond(); pause = min(2*pause, 500*time.Millisecond) {
		if time.Since(began) > limit {
			s.Fatal("timed out waiting for", what)
		}
		<-time.After(pause)
	}
}

// await waits until a channel is closed.
func (s *stage) await(what string, done <-chan struct{}) {
	s.Helper()
	select {
	case <-done:
	case <-time.After(patience):
		s.Fatal("timed out waiting for", what)
	}
}

// awaitFree waits until the stage's lock has no holder and no waiter.
func (s *stage) awaitFree() {
	s.Helper()
	s.until("the lock to be free", func() bool {
		state := s.get(s.lock)
		return len(state.Holders)+state.Waiters == 0
	})
}

// holdfast runs a command of the CLI against the stage's cluster, and returns its output.
func (s *stage) holdfast(args ...string) string {
	s.Helper()
	cmd := exec.CommandContext(s.ctx, *holdfastProgram, args...)
	cmd.Env = append(proc.Environ(), "HOLDFAST_SERVER="+s.cluster.Endpoints())
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.Fatalf("holdfast %q: %v\n%s", args, err, out)
	}
	return string(out)
}

// revoke revokes the grant of the lock's first holder.
func (s *stage) revoke(now bool) {
	s.Helper()
	s.until("a holder to revoke", func() bool { return len(s.holders(s.lock)) > 0 })
	if s.engine != nil {
		s.engine.revoke(s.get(s.lock).Holders[0].Token, now)
		return
	}
	must(s.rival.Revoke(s.ctx, s.lock, s.get(s.lock).Holders[0].Grant, cluster.RevokeOptions{Now: now, By: "test"}))(s)
}

// A rivalRequest is an acquire by the stage's rival.
type rivalRequest struct {
	s     *stage
	done  chan struct{}
	grant *holdfast.Grant
	err   error
}

func (s *stage) rivalBegins(lock string, opts ...holdfast.AcquireOption) *rivalRequest {
	r := &rivalRequest{s: s, done: make(chan struct{})}
	go func() {
		defer close(r.done)
		r.grant, r.err = s.rivalLocker().Acquire(s.ctx, lock, opts...)
	}()
	return r
}

// rivalHolds has the rival acquire the stage's lock.
func (s *stage) rivalHolds(opts ...holdfast.AcquireOption) *rivalRequest {
	s.Helper()
	return s.rivalBegins(s.lock, opts...).granted()
}

// rivalQueues puts the rival at the end of the queue of the stage's lock.
func (s *stage) rivalQueues() *rivalRequest {
	s.Helper()
	queued := make(chan struct{}, 1)
	r := s.rivalBegins(s.lock, holdfast.Queued(queued))
	s.await("the rival to queue", queued)
	return r
}

func (r *rivalRequest) granted() *rivalRequest {
	r.s.Helper()
	r.s.await("the rival's grant", r.done)
	check(r.s, r.err)
	return r
}

func (r *rivalRequest) release() {
	r.s.Helper()
	if err := r.grant.Release(r.s.ctx); !errors.Is(err, holdfast.ErrReleasePending) {
		check(r.s, err)
	}
}
