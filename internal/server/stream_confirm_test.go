package server

import (
	"strings"
	"testing"

	"holdfast/fence"
	"holdfast/internal/driver"
	"holdfast/internal/state/core"
	"holdfast/internal/testkit/virtual"
	"holdfast/internal/wire/holdfastv1"
)

func frameJob(session, n uint64, key string) *holdfastv1.ClientFrame {
	f := frameAcquire(session, 1, n, "job", true)
	f.GetAcquire().OnceFor, f.GetAcquire().ConfirmRun = &key, true
	return f
}

func frameConfirm(session uint64, token string) *holdfastv1.ClientFrame {
	m := &holdfastv1.ConfirmRunRequest{Session: &holdfastv1.SessionRef{Id: session}, Token: token}
	return &holdfastv1.ClientFrame{Body: &holdfastv1.ClientFrame_ConfirmRun{ConfirmRun: m}}
}

// The frame's command needs cluster version 12. Older data stays below that while a member is down.
func TestOlderClusterOffersNoConfirmationFrame(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := start(t, func(c *Config) { c.Hooks.Supports = core.RenewalVersion - 1 }).overFrames()
		holder := s.opened("a", "a", drawSecret())
		g := s.answer(s.say(frameJob(holder, 1, "monday"))).GetAcquire().GetGrant()
		if !g.GetUnconfirmed() || g.GetConfirmByFrame() {
			t.Errorf("the grant is %v", g)
		}
		s.failure(s.say(frameConfirm(holder, g.GetToken())), driver.Unsupported)
	})
}

func TestConfirmationOnAStream(t *testing.T) {
	tongues(t, func(t *testing.T, w *world, open func(*world) *tongue) {
		w.until("the newest version", func() bool { return w.node.Status().Version == core.NewestVersion() })
		s, other := open(w), open(w)
		holder, rival := s.opened("a", "a", drawSecret()), other.opened("b", "b", drawSecret())
		g := s.answer(s.say(frameJob(holder, 1, "monday"))).GetAcquire().GetGrant()
		if !g.GetUnconfirmed() || !g.GetConfirmByFrame() {
			t.Fatalf("the grant is %v", g)
		}
		domain := fence.Domain(w.node.Status().Domain).String()
		foreign := strings.Replace(g.Token, domain, strings.Repeat("1", len(domain)), 1)
		s.failure(s.say(frameConfirm(holder, foreign)), driver.NotHeld)
		s.failure(s.say(frameConfirm(holder, "no token")), driver.Invalid)
		other.failure(other.say(frameConfirm(rival, g.Token)), driver.NotHeld)
		if f := other.answer(other.say(frameConfirm(holder, g.Token))); f.GetError() == nil {
			t.Errorf("a stream confirmed for a session that is not attached to it: %v", f)
		}
		waiter := other.say(frameJob(rival, 1, "monday"))
		if f := other.answer(waiter); f.GetQueued() == nil {
			t.Fatalf("a refused confirmation has used up the key: %v", f)
		}

		for range 2 {
			if f := s.answer(s.say(frameConfirm(holder, g.Token))); f.GetConfirmRun() == nil {
				t.Fatalf("the confirmation got %v", f)
			}
		}
		other.failure(waiter, driver.Closed)
		s.answer(s.say(frameRelease(holder, g.Number)))
		s.failure(s.say(frameConfirm(holder, g.Token)), driver.NotHeld)
	})
}
