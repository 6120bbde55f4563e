//go:build integration && linux

package conformance

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/gate/httpgate"
	"holdfast/internal/harness/localcluster"
)

// eachCaller runs a test for the command and for each client, with a server and a process of its own.
func eachCaller(t *testing.T, test func(*stage, fleet)) {
	t.Parallel()
	for _, caller := range jobCallers {
		t.Run(caller.name, func(t *testing.T) {
			t.Parallel()
			s := newStage(t, caller)
			s.use(startCluster(t, func(c *localcluster.Config) { c.Size = 1 }), "")
			s.awaitNewestVersion()
			s.started()
			test(s, newFleet(t))
		})
	}
}

// A stalledGate is an HTTP gate that holds back the first attempt to arm it.
type stalledGate struct {
	url    string
	met    chan struct{}
	resume func()
}

// stallGate starts a stalled gate. If fails is set, the first attempt then gets a 504.
func (s *stage) stallGate(fails bool) *stalledGate {
	_, addr := s.startGateProxyFor([]string{"--route", "/=" + s.lock}, http.StatusOK, time.Second)
	gate := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: addr})
	resumed := make(chan struct{})
	g := &stalledGate{met: make(chan struct{}), resume: sync.OnceFunc(func() { close(resumed) })}
	var wasMet atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// The command checks the gate without a token, before it queues.
		if r.Header.Get(httpgate.Header) != "" && !wasMet.Swap(true) {
			close(g.met)
			<-resumed
			if fails {
				w.WriteHeader(http.StatusGatewayTimeout)
				return
			}
		}
		gate.ServeHTTP(w, r)
	}))
	s.Cleanup(server.Close)
	s.Cleanup(g.resume)
	g.url = server.URL
	return g
}

func (s *stage) wantWork(h host) {
	s.Helper()
	if p := s.result(h); p.works != 1 || p.result != "ok" {
		s.Fatalf("the call did its work %d times and ended with %q, want once and ok", p.works, p.result)
	}
}

// A period that stays used makes every host skip work that nobody has done.
func TestRefundOutlastsAnOutage(t *testing.T) {
	eachCaller(t, func(s *stage, hosts fleet) {
		gate := s.stallGate(true)
		h := hosts.open(s, 2*waitingTTL, s.lock, gate.url)
		h.begin(oncePerCall)
		s.await("the first attempt to arm", gate.met)
		s.cluster.KillAll()
		gate.resume()
		<-time.After(outage)
		check(s, s.cluster.Start(s.ctx, s.cluster.Nodes...))
		s.wantWork(h)
	})
}

// A host saw only the waiters of its last renewal, and so soon took the lock from the others again.
func TestHostThatHadToQueueYieldsForLonger(t *testing.T) {
	const attempt = time.Second
	eachCaller(t, func(s *stage, hosts fleet) {
		// A busy machine draws the attempt out, and the pause tenfold. Half of the wait limits that.
		s.hostWait = 2 * patience
		gate := s.stallGate(true)
		h := hosts.open(s, waitingTTL, s.lock, gate.url)
		holder := s.rivalHolds()
		h.begin(jobCall)
		s.until("the call to queue", func() bool { return len(s.waiters(s.lock)) > 0 })
		<-time.After(attempt) // a client's first request may move to its multiplexed connection
		holder.release()
		s.await("the first attempt to arm", gate.met)
		<-time.After(attempt)
		failed := time.Now()
		gate.resume()
		s.within(2*patience, "the call to end", func() bool { return h.progress().ended() })
		s.wantWork(h)
		if pause := time.Since(failed); pause < 10*attempt {
			s.Errorf("the call has left the lock to others for only %v", pause)
		}
	})
}

// Without a wait, a program's job was lost if its host stalled between the grant and the work.
func TestJobAsksAgainAfterItsGrantHasExpired(t *testing.T) {
	eachCaller(t, func(s *stage, hosts fleet) {
		s.hostWait = withoutWait
		gate := s.stallGate(false)
		h := hosts.open(s, shortTTL, s.lock, gate.url)
		h.begin(jobCall)
		s.await("the first attempt to arm", gate.met)
		check(s, h.runsIn().Pause(s.ctx))
		s.awaitFree()
		gate.resume()
		check(s, h.runsIn().Resume())
		s.wantWork(h)
	})
}
