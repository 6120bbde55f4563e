package server

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"holdfast/engine/cluster"
	"holdfast/internal/driver"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/virtual"
	"holdfast/internal/wire"
	"holdfast/internal/wire/holdfastv1"
)

// dial connects the Go client, with an operator's token if one is given.
func (w *world) dial(token string) *cluster.Client {
	c, err := cluster.Dial(w.t.Context(), w.Addr(), &cluster.Options{
		TTL: time.Hour, OperatorToken: token, Logger: quietLog, Dialer: virtual.NetDialer(w.t), Clock: virtual.Clock(w.t),
	})
	must(w, c, err)
	w.t.Cleanup(func() { _ = lockertest.Close(c) })
	return c
}

func TestReopenKeepsLockDelay(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		tokens := filepath.Join(t.TempDir(), "tokens")
		writeTokens(t, tokens, "ann:"+annsToken)
		w := start(t, func(c *Config) { c.OperatorTokenFile = tokens })
		w.recording()
		job, operator := w.open("job", time.Minute), w.dial(annsToken)
		if _, e := job.ask(&holdfastv1.AcquireRequest{Lock: "l", OncePerMs: wire.Millis(24 * time.Hour), LockDelayMs: wire.Millis(time.Hour)}); e != nil {
			t.Fatal(e)
		}
		if _, err := w.dial("").Reopen(t.Context(), "l", cluster.ReopenOptions{}); driver.KindOf(err) != driver.Denied {
			t.Errorf("without a credential: %v", err)
		}
		if err := operator.ExpelSession(t.Context(), job.ref.GetId(), "ann"); err != nil {
			t.Fatal(err)
		}
		r, err := operator.Reopen(t.Context(), "l", cluster.ReopenOptions{By: "ann"})
		if must(w, r, err).OpensIn < time.Hour/2 || r.OpensIn > time.Hour || w.lock("l").GetClosedCause() != "lock-delay" {
			t.Errorf("%+v, then %v", r, w.lock("l"))
		}
		if got := w.records("reopen"); !strings.Contains(got, `("job" on "host-of-job"): done`) || !strings.Contains(got, ": denied") {
			t.Errorf("audit:\n%s", got)
		}
	})
}

func TestOnlyTheCloserGetsARefund(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		w := start(t)
		w.recording()
		other, closer := w.dial(""), w.dial("")
		shared, err := other.Acquire(t.Context(), "l", cluster.AcquireOptions{Shared: true})
		must(w, shared, err)
		g, err := closer.Acquire(t.Context(), "l", cluster.AcquireOptions{Shared: true, OncePer: time.Hour})
		must(w, g, err)
		if err := other.RefundPeriod(t.Context(), shared); err != nil || !w.lock("l").GetClosed() {
			t.Errorf("another holder: %v", err)
		}
		for range 2 {
			if err := closer.RefundPeriod(t.Context(), g); err != nil || w.lock("l").GetClosed() {
				t.Errorf("the closer: %v, then %v", err, w.lock("l"))
			}
		}
	})
}
