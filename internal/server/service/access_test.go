package service

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/internal/driver"
	"holdfast/internal/server/auth"
	"holdfast/internal/server/relay"
	"holdfast/internal/state/core"
	"holdfast/internal/state/policy"
	"holdfast/internal/testkit/testwait"
)

func startWithPolicy(t *testing.T, openPeers bool) *Service {
	s, n := startService(t)
	s.cfg.Auth, s.cfg.OpenPeers = new(auth.Authenticator), openPeers
	testwait.Until(t, "the cluster version", func() bool { return n.Status().Version >= core.PolicyVersion })
	if _, err := s.do(t.Context(), core.SetPolicy{Document: `{"roles":{"r":[{"allow":["lock"],"locks":["a"]}]},
		"identities":{"a":{"roles":["r"],"certificates":["a"],"quotas":{"requests-per-second":1000000}}}}`}); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestCallWithoutRuleIsRefused(t *testing.T) {
	if err := new(Call).Admit(t.Context(), "NewMethod"); driver.KindOf(err) != driver.Denied {
		t.Errorf("got %v", err)
	}
}

func TestFrameCheckAllocatesNothing(t *testing.T) {
	c := startWithPolicy(t, false).Begin(auth.Caller{CertNames: []string{"a"}, Forwarded: true}, nil)
	if n := testing.AllocsPerRun(10_000, func() {
		if a := c.access(); c.deny(a, lacksOnLock(a.Identity, policy.Lock, "a/1")) != nil || !a.takeRequest() || c.redact(nil) != nil {
			t.Fatal("refused")
		}
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestUnauthenticatedPeersCannotVouchForCallers(t *testing.T) {
	s := startWithPolicy(t, true)
	if who := s.Begin(auth.Caller{CertNames: []string{"a"}, Forwarded: true}, nil).identity(); who != policy.Nobody {
		t.Errorf("a forwarded call runs as %s", who.Name)
	}
	res, _ := await(t.Context(), func(done func(relay.Response, error)) {
		r := relay.Request{Kind: relay.ListLeases, Actor: core.Actor{ID: policy.ServerOperator.ID, Policy: 1}}
		s.ServePeerKeyRequest(t.Context(), r, func(res relay.Response) { done(res, nil) })
	})
	_, err := s.parsePolicy(t.Context(), "", core.New(core.Config{Version: core.NewestVersion()}))
	if !errors.Is(res.Err, core.ErrDenied) || driver.KindOf(err) != driver.Unsupported {
		t.Errorf("a relayed request: %v; applying a policy: %v", res.Err, err)
	}
}

func TestFloodOfReleasesIsSlowedDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, began := &access{Subject: auth.Subject{Identity: policy.Nobody}, usage: new(Service).usageOf(1)}, time.Now()
		for range core.MaxPerSession + 2*slowRate {
			if !a.takeExempt() && a.slowDown(t.Context()) != nil {
				t.Fatal("refused")
			}
		}
		if took := time.Since(began).Round(100 * time.Millisecond); took != time.Second {
			t.Errorf("took %v of virtual time", took)
		}
	})
}

// A job follows its one counted request with a confirmation and a release.
func TestJobsAtTheRequestRateAreNotSlowedDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rate = 2 * slowRate
		who := new(policy.Identity)
		who.Quotas[policy.RequestRate] = rate
		a, tick := &access{Subject: auth.Subject{Identity: who}, usage: new(Service).usageOf(1)}, time.Tick(time.Second/rate)
		for job := range 2 * core.MaxPerSession {
			<-tick
			if counted, confirmed, released := a.takeRequest(), a.takeExempt(), a.takeExempt(); !counted || !confirmed || !released {
				t.Fatalf("job %d: counted %v, confirmed %v, released %v", job, counted, confirmed, released)
			}
		}
	})
}
