package server

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"holdfast/internal/driver"
	"holdfast/internal/state/core"
	"holdfast/internal/testkit/virtual"
	"holdfast/internal/wire"
	"holdfast/internal/wire/holdfastv1"
)

// audits are the records as the service shows them, one a line.
func (w *world) audits() string {
	w.t.Helper()
	res, err := w.rpc.ListAudit(w.t.Context(), connect.NewRequest(&holdfastv1.ListAuditRequest{}))
	if err != nil {
		w.t.Fatal(err)
	}
	var b strings.Builder
	for _, r := range res.Msg.GetRecords() {
		c := r.GetCall()
		if _, err := time.Parse(time.RFC3339, c.GetTold()); err != nil || r.GetRevision() == 0 {
			w.t.Errorf("record %v: %v", r, err)
		}
		fmt.Fprintf(&b, "%s by %s, %s, on %s: %s %s %d\n", c.GetCall(), c.GetBy(), c.GetCredential(), c.GetOn(), c.GetOutcome(), c.GetKind(), c.GetCount())
	}
	return b.String()
}

// TestAuditRecords: each call of an operator has one record, with what came of
// it, in the log's order, in the stream of events too, and after a restart.
func TestAuditRecords(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	want := `revoke by ann, this machine, on grant 1 of lock "a": done  1
expel by bob, this machine, on session 9: refused not-found 1
revoke by ann, this machine, on grant 1 of lock "a", at once: done  1
revoke by ann, this machine, on grant 1 of lock "a": unchanged  1
revoke by ann, this machine, on grant 1 of lock "b": refused not-held 1
transfer by ann, this machine, on leadership to any: begun  1
transfer by ann, this machine, on leadership to any: refused conflict 1
`
	virtual.Test(t, func(t *testing.T) {
		w := start(t, func(c *Config) { c.Dir = dir })
		w.open("first", time.Minute) // a revision to count from
		after := uint64(w.settled().Revision)
		w.open("victim", time.Minute).acquire("a")
		revoke := func(lock string, now bool) {
			_, _ = w.rpc.RevokeGrant(t.Context(), connect.NewRequest(&holdfastv1.RevokeGrantRequest{Lock: lock, Grant: 1, Now: now, By: "ann"}))
		}
		revoke("a", false)
		_, _ = w.rpc.ExpelSession(t.Context(), connect.NewRequest(&holdfastv1.ExpelSessionRequest{SessionId: 9, By: "bob"}))
		revoke("a", true)
		revoke("a", false)
		revoke("b", false)
		_, _ = w.rpc.TransferLeadership(t.Context(), connect.NewRequest(&holdfastv1.TransferLeadershipRequest{By: "ann"}))
		if got := w.audits(); got != want {
			t.Errorf("records:\n%s\nwant:\n%s", got, want)
		}
		res, err := w.rpc.Poll(t.Context(), connect.NewRequest(&holdfastv1.PollRequest{AfterRevision: after}))
		if err != nil {
			t.Fatal(err)
		}
		var story []string
		for _, e := range res.Msg.GetEvents() {
			text := e.GetKind()
			if c := e.GetAudit(); c != nil {
				text += "(" + c.GetCall() + " " + c.GetOutcome() + ")"
			}
			story = append(story, text)
		}
		if got := strings.Join(story, " "); got != "opened granted revoked audit(revoke done) audit(expel refused) released audit(revoke done) audit(revoke unchanged) audit(revoke refused) audit(transfer begun) audit(transfer refused)" {
			t.Errorf("events: %s", got)
		}
		if n := len(w.log.lines(`"msg":"audit"`)); n != 6 {
			t.Errorf("%d lines in the node's own log of six calls", n)
		}
		w.shutdown()
		again := start(t, func(c *Config) { c.Dir = dir })
		if got := again.audits(); got != want {
			t.Errorf("after a restart:\n%s\nwant:\n%s", got, want)
		}
	})
}

// TestDeniedCallsDoNotFillTheLog: each is in the node's own log, and now and
// then one record says how many there were.
func TestDeniedCallsDoNotFillTheLog(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "tokens")
		writeTokens(t, path, "ann:"+annsToken)
		w := start(t, func(c *Config) { c.OperatorTokenFile = path })
		for range 50 {
			if got := expels(t, w, http.Header{}); got != driver.Denied {
				t.Fatal(got)
			}
		}
		if got := w.audits(); got != "expel by client at 127.0.0.1, , on session 12345: denied denied 1\n" {
			t.Errorf("records:\n%s", got)
		}
		if n := len(w.log.lines(`"msg":"audit"`, `"outcome":"denied"`)); n != 50 {
			t.Errorf("%d lines in the node's own log", n)
		}
	})
}

func TestListAuditLimits(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		w := start(t)
		_, err := w.rpc.ListAudit(t.Context(), connect.NewRequest(&holdfastv1.ListAuditRequest{Limit: core.AuditsKept + 1}))
		if e := wire.FromError(err); e.Kind != driver.Invalid {
			t.Errorf("limit too high: %v", err)
		}
	})
}

// TestCallSentOnIsNoWarning: an operator's call that a follower sends on to the
// leader is nothing to look at.
func TestCallSentOnIsNoWarning(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		worlds := startServers(t, 3)
		follower := worlds[1]
		follower.until("it knows the leader", func() bool { return follower.node.Status().LeaderID != 0 })
		_, err := follower.rpc.RemoveMember(t.Context(), connect.NewRequest(&holdfastv1.RemoveMemberRequest{Name: "nobody", By: "ann"}))
		if e := wire.FromError(err); e == nil || e.Kind != driver.Unavailable {
			t.Fatal(err)
		}
		if n := len(follower.log.lines(`"msg":"audit"`, `"level":"INFO"`, "remove-member")); n != 1 {
			t.Errorf("%d such lines", n)
		}
	})
}
