//go:build integration && linux

package conformance

import (
	"math"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"holdfast/engine/cluster"
	"holdfast/gate/httpgate"
)

// awaitNewestVersion waits for the cluster version, which rises soon after a cluster's start.
func (s *stage) awaitNewestVersion() {
	if s.engine != nil {
		return
	}
	s.until("the newest cluster version", func() bool {
		status := must(s.rival.ClusterStatus(s.ctx, cluster.ClusterStatusOptions{}))(s)
		return status.ClusterVersion == status.Supports
	})
}

// killedWaiter: a waiter that has died is still granted its key, but does not use it up.
func killedWaiter(s *stage) {
	s.awaitNewestVersion()
	dead, next, monday := s.start(longTTL), s.start(longTTL), command{OnceFor: "monday"}
	holder := s.rivalHolds()
	dead.queue(monday)
	dead.process.Kill()
	s.actors = s.actors[1:]
	holder.release()
	s.until("the dead waiter's grant", func() bool { return slices.Contains(s.holders(s.lock), dead.label) })

	waiter := next.queue(monday)
	s.revoke(true)
	waiter.granted()

	// Once the work has started, a loss uses up the key.
	s.revoke(true)
	waiter.leave()
	next.begin(monday).fails("Closed")
}

// lossDuringArming: the grant ends while a gate is being armed, and the client has not heard
// of that yet. The work must not start, and the key stays free.
func lossDuringArming(s *stage) {
	s.awaitNewestVersion()
	a := s.start(longTTL)
	a.anchor().release() // opens the session
	door, _ := s.httpGate()
	arming, proceed := make(chan struct{}), make(chan struct{})
	arrived, resume := sync.OnceFunc(func() { close(arming) }), sync.OnceFunc(func() { close(proceed) })
	gate := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			arrived()
			<-proceed
		}
		httpgate.Endpoint(door).ServeHTTP(w, r)
	}))
	s.Cleanup(gate.Close)
	s.Cleanup(resume)

	first := a.begin(command{OnceFor: "monday", Arm: []string{gate.URL}})
	s.await("the arming", arming)
	s.revoke(true)
	resume()
	first.fails("LockLost")
	a.hold(command{OnceFor: "monday"}).release()
}

// failedConfirmation: a confirmation is repeated after an unknown outcome. If it fails, the
// work does not start, and the key is refunded even if the service had received the call.
func failedConfirmation(s *stage) {
	s.awaitNewestVersion()
	a := s.start(longTTL)
	anchor := a.anchor()
	loseReply, lost := loseFirstReply()
	a.proxy.on("ConfirmRun", loseReply)
	a.hold(command{OnceFor: "monday"}).release()
	if runs := s.get(s.lock).Runs; !lost.Load() || len(runs) != 1 || runs[0].Outcome != cluster.RunSucceeded {
		s.Errorf("the runs are %+v, and a reply was lost: %v", runs, lost.Load())
	}

	a.proxy.on("ConfirmRun", func(c *call, _ int) *response {
		c.forward()
		return refusal(http.StatusBadRequest, "invalid_argument", "invalid", "no")
	})
	a.begin(command{OnceFor: "tuesday"}).fails("Invalid")
	a.proxy.heal()
	a.hold(command{OnceFor: "tuesday"}).release()
	anchor.release()
}

// damagedConfirmation: the job runs once, whether its confirmation is lost, repeated or delayed.
// A client with a multiplexed connection sends it there.
func damagedConfirmation(s *stage) {
	s.awaitNewestVersion()
	a := s.start(longTTL)
	anchor := a.anchor()
	a.proxy.on("ConfirmRun", func(c *call, n int) *response {
		if n == 1 {
			return nil
		}
		return c.forward()
	})
	a.hold(command{OnceFor: "lost"}).release()
	a.proxy.on("ConfirmRun", func(c *call, _ int) *response {
		c.forward()
		return c.forward()
	})
	a.hold(command{OnceFor: "repeated"}).release()
	b := newBarrier()
	a.proxy.on("ConfirmRun", b.holdRequest)
	delayed := a.begin(command{OnceFor: "delayed"})
	s.await("the confirmation", b.reached)
	a.hold(command{Lock: s.lock + "/other"}).release() // it holds up no other call
	b.open()
	delayed.granted().release()

	runs := s.get(s.lock).Runs
	ranAgain := func(r cluster.Run) bool { return r.Outcome != cluster.RunSucceeded || r.Attempts != 1 }
	if len(runs) != 3 || slices.ContainsFunc(runs, ranAgain) {
		s.Errorf("the runs are %+v", runs)
	}
	if slices.ContainsFunc(a.proxy.seen("ConfirmRun"), isFrame) == s.language.unary {
		s.Error("no confirmation went through the multiplexed connection")
	}
	anchor.release()
}

func isFrame(c call) bool { return c.relay != nil }

// lateConfirmation: a confirmation that arrives after its grant has ended uses up no key.
func lateConfirmation(s *stage) {
	s.awaitNewestVersion()
	a := s.start(longTTL)
	anchor := a.anchor()
	b := newBarrier()
	a.proxy.on("ConfirmRun", b.holdRequest)
	late := a.begin(command{OnceFor: "monday"})
	s.await("the confirmation", b.reached)
	s.revoke(true)
	b.open()
	late.fails("LockLost")
	a.proxy.heal()
	a.hold(command{OnceFor: "monday"}).release()
	anchor.release()
}

// confirmationToAnOlderCluster: a member of the release before ends a connection that carries the
// frame of a confirmation. The grants of such a cluster do not offer it.
func confirmationToAnOlderCluster(s *stage) {
	s.awaitNewestVersion()
	a := s.start(longTTL)
	anchor := a.anchor()
	offer := regexp.MustCompile(`,\s*"confirmByFrame":\s*true`)
	a.proxy.on("Acquire", func(c *call, _ int) *response {
		res := c.forward()
		if res != nil {
			res.body = offer.ReplaceAll(res.body, nil)
		}
		return res
	})
	a.hold(command{OnceFor: "monday"}).release()
	if calls := a.proxy.seen("ConfirmRun"); len(calls) == 0 || slices.ContainsFunc(calls, isFrame) {
		s.Errorf("want only unary confirmations among %d", len(calls))
	}
	anchor.release()
}

// closeDuringConfirmation: other replicas skip a key as soon as the service has its confirmation,
// so a client that is closed before the answer arrives still runs the job.
func closeDuringConfirmation(s *stage) {
	s.awaitNewestVersion()
	p := newProxy(s, "127.0.0.1")
	a := s.startWith(longTTL, p, "HOLDFAST_SERVER="+strings.Join(p.addrs, ","), longGrace)
	a.anchor().release() // opens the session
	confirmed, proceed := make(chan struct{}), make(chan struct{})
	arrived, resume := sync.OnceFunc(func() { close(confirmed) }), sync.OnceFunc(func() { close(proceed) })
	s.Cleanup(resume)
	a.proxy.on("ConfirmRun", func(c *call, _ int) *response {
		res := c.forward()
		arrived()
		<-proceed
		return res
	})
	job := a.begin(command{OnceFor: "monday"})
	s.await("the confirmation", confirmed)
	closing := a.beginShutdown()
	resume()
	job.granted().release()
	a.receive(closing.replies, "closed")
	if runs := s.get(s.lock).Runs; len(runs) != 1 || runs[0].Outcome != cluster.RunSucceeded {
		s.Errorf("the runs are %+v", runs)
	}
}

// tooOldServer: a cluster below version 10 may ignore a key, so the client refuses it. Every
// cluster is founded at version 1, and even a call without a wait gives it time to raise that.
func tooOldServer(s *stage) {
	s.awaitNewestVersion()
	a := s.start(longTTL)
	field := regexp.MustCompile(`"clusterVersion":\s*\d+`)
	report := func(version string, times int64) {
		var calls atomic.Int64
		a.proxy.on("GetStatus", func(c *call, _ int) *response {
			res := c.forward()
			if res != nil && calls.Add(1) <= times {
				res.body = field.ReplaceAll(res.body, []byte(`"clusterVersion":`+version))
			}
			return res
		})
	}
	report("9", math.MaxInt64)
	if e := a.begin(command{OnceFor: "monday"}).fails("Unavailable"); !strings.Contains(e.Message, "upgrade the servers first") {
		s.Errorf("the error says %q", e.Message)
	}
	if calls := a.proxy.seen("OpenSession"); len(calls) > 0 {
		s.Errorf("the client sent %s", calls[0].body)
	}
	report("1", 4)
	a.hold(command{OnceFor: "monday", WaitMs: new(int)}).release()
}
