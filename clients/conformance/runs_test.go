//go:build integration && linux

package conformance

import (
	"bytes"
	"strings"

	"holdfast/engine/cluster"
)

// onceFor: a key runs once, or with retry-failed until it succeeds. The service learns
// each outcome, and work that never started does not use up its key.
func onceFor(s *stage) {
	a := s.start(longTTL)
	a.anchor().release() // opens the session
	ran := func(key, outcome string) {
		s.until(key+" to have "+outcome, func() bool {
			runs := s.get(s.lock).Runs
			return len(runs) > 0 && runs[0].Key == key && runs[0].Outcome == outcome
		})
	}
	monday, retry := command{OnceFor: "monday é"}, command{OnceFor: "monday é", RetryFailed: true}
	s.wantError(a.hold(monday).call(command{Op: "release", Fail: true}, "released"), "WorkFailed")
	ran(monday.OnceFor, cluster.RunFailed)
	a.begin(monday).fails("Closed")
	a.hold(retry).release()
	ran(monday.OnceFor, cluster.RunSucceeded)
	a.begin(retry).fails("Closed")

	a.begin(command{OnceFor: "tuesday", Arm: []string{s.refusingGate()}}).fails("Refused")
	a.hold(command{OnceFor: "tuesday"}).release()
	ran("tuesday", cluster.RunSucceeded)
}

// forgottenKeys: a caller that relies on a long memory is warned when the lock has dropped
// keys early. That takes over 10,000 runs, so the proxy adds the field.
func forgottenKeys(s *stage) {
	a := s.start(longTTL)
	a.proxy.on("Acquire", func(c *call, _ int) *response {
		res := c.forward()
		if res != nil {
			res.body = bytes.Replace(res.body, []byte(`"onceFor"`), []byte(`"forgottenEarly":7,"onceFor"`), 1)
		}
		return res
	})
	a.hold(command{Lock: s.lock + "/default", OnceFor: "monday"}).release()
	a.hold(command{OnceFor: "monday", RememberMs: hourMs}).release()
	s.until("the warning", func() bool { return strings.Contains(a.stderr.String(), s.lock+`" has forgotten 7 keys early`) })
	if strings.Contains(a.stderr.String(), "/default") {
		s.Error("a caller that set no time was warned")
	}
}
