//go:build integration && linux

package conformance

import (
	"fmt"
	"time"

	"holdfast/internal/testkit/faultproxy"
)

// throughProxy makes the stage's later clients connect through the proxy that it returns.
func (s *faultStage) throughProxy() *faultproxy.Proxy {
	proxy := faultproxy.For(s, faultproxy.Config{Target: fmt.Sprint("127.0.0.1:", s.company.server.Port())})
	s.engine.address = s.engine.at(proxy.Addr())
	return proxy
}

// lostReleaseReply: a release that is repeated finds its grant gone, and must not take that for a loss.
func lostReleaseReply(s *faultStage) {
	proxy := s.throughProxy()
	a := s.start(quietTTL)
	a.hold(command{}).release() // a driver may need a round trip to prepare the first release
	g := a.hold(command{})
	proxy.Stall(faultproxy.ToClient)
	g.send(command{Op: "release", ID: g.id})
	s.until("a reply to be held back", func() bool { return proxy.Holding() > 0 })
	proxy.Reset()
	proxy.Restore()
	s.wantError(g.receive(g.replies, "released"), "")
}

// lostMaxHold: the connection breaks during a request with a maximum hold, whose copy must have that too.
func lostMaxHold(s *faultStage) {
	s.exec(breakFirstMaxHoldSQL)
	g := s.start(longTTL).hold(command{MaxHoldMs: 5000, WaitMs: endlessWait, Function: true})
	g.lost("max-hold")
	g.releaseLost()
	if attempts := s.column(maxHoldAttemptsQuery)[0]; attempts == "1" {
		s.Error("the client has not repeated the statement")
	}
}

// retryBesideRefusals: a client may give one answer to several calls for a key, but not to one with other terms.
func retryBesideRefusals(s *faultStage) {
	proxy := s.throughProxy()
	a := s.start(quietTTL)
	s.wantError(a.hold(jobFor("monday")).call(command{Op: "release", Fail: true}, "released"), "WorkFailed")
	plain := jobFor("monday")
	plain.WaitMs = endlessWait
	retry := plain
	retry.RetryFailed = true
	proxy.Cut()
	others := []*request{a.begin(plain), a.begin(plain)}
	retrying := a.begin(retry)
	<-time.After(time.Second) // for all three to begin before the first has its answer
	proxy.Restore()
	retrying.granted().release()
	for _, r := range others {
		s.wantError(r.receive(r.replies, "failed", "skipped"), "Closed", "")
	}
}
