package core

import (
	"bytes"
	"os"
	"reflect"
	"testing"
	"time"
)

// hosts are the sessions 1 to 4 of a state at [ConfirmVersion], which ask for the lock "job".
type hosts struct {
	t *testing.T
	s *State
}

func newHosts(t *testing.T) *hosts {
	s := New(Config{Version: ConfirmVersion})
	mustApply(t, s, 0, SetTime{UnixMilli: 1e12})
	for id := range byte(4) {
		mustApply(t, s, 0, Open{ID: SessionID(id + 1), SecretHash: [32]byte{id + 1}, TTL: time.Hour})
	}
	return &hosts{t, s}
}

// do applies a command, and continues from a snapshot of the result.
func (h *hosts) do(c Command) Result {
	h.t.Helper()
	applied, err := h.s.Apply(Entry{Index: h.s.Index() + 1, Commands: []Command{c}})
	if err != nil {
		h.t.Fatal(err)
	}
	h.s = reload(h.t, h.s)
	return applied.Results[0]
}

func (h *hosts) ask(host SessionID, c Acquire, want Status) {
	h.t.Helper()
	last, _, _ := h.s.Lane(host, 0)
	c.Session, c.Request, c.Lock, c.Remember = host, Request{N: last.N + 1}, "job", time.Hour
	h.do(c)
	h.want(host, want)
}

// want checks the answer that a repeated request would get.
func (h *hosts) want(host SessionID, status Status) Result {
	h.t.Helper()
	_, r, _ := h.s.Lane(host, 0)
	if r.Status != status {
		h.t.Fatalf("host %d has %+v, want status %v", host, r, status)
	}
	if status == Granted {
		return h.s.withAttempt(r, h.s.jobOf("job"))
	}
	return r
}

func (h *hosts) grant(host SessionID) uint64 { h.t.Helper(); return h.want(host, Granted).Grant.Number }

func (h *hosts) confirm(host SessionID) Result {
	return h.do(ConfirmRun{Lock: "job", Grant: h.grant(host)})
}

func (h *hosts) release(host SessionID, failed bool) {
	h.do(Release{Session: host, Grant: h.grant(host), Failed: failed})
}

// run runs a key from its request to its release.
func (h *hosts) run(c Acquire, failed bool) {
	h.t.Helper()
	h.ask(1, c, Granted)
	h.confirm(1)
	h.release(1, failed)
}

func confirming(key string) Acquire { return Acquire{OnceFor: key, Run: RunTerms{Confirm: true}} }

func scheduled(key string) Acquire {
	return Acquire{OnceFor: key, Run: RunTerms{Confirm: true, AwaitOutcome: true, Schedule: "TZ=UTC @daily"}}
}

// A waiter that had died was granted its key, and every other host was then refused.
func TestKeyIsUsedOnlyWhenConfirmed(t *testing.T) {
	for name, end := range map[string]func(*hosts){
		"its session ends":   func(h *hosts) { h.do(End{ID: 1, Operator: true, By: "ann"}) },
		"it is revoked":      func(h *hosts) { h.do(Revoke{Lock: "job", Grant: h.grant(1), Now: true, Cause: ByOperator, By: "ann"}) },
		"it fails to arm":    func(h *hosts) { h.release(1, true) },
		"it refunds the key": func(h *hosts) { h.do(ClearRun{Lock: "job", Key: "k", Grant: h.grant(1)}); h.release(1, true) },
	} {
		t.Run(name, func(t *testing.T) {
			h := newHosts(t)
			h.ask(1, confirming("k"), Granted)
			h.ask(2, confirming("k"), Waiting)
			h.ask(3, Acquire{OnceFor: "k"}, Waiting)
			h.ask(4, Acquire{OnceFor: "k", Try: true}, Refused)
			end(h)
			if r := h.want(2, Granted); !r.Unconfirmed || r.Attempt != 1 {
				t.Errorf("the next host has %+v", r)
			}
			wantFailed(t, h.s, "k")
			h.want(3, Waiting)
			h.confirm(2)
			h.want(3, Refused)
			wantFailed(t, h.s)
			if h.confirm(2).Status != Done || h.want(2, Granted).Unconfirmed {
				t.Error("a confirmation cannot be repeated")
			}
			h.do(End{ID: 2})
			h.ask(3, confirming("k"), Refused)
		})
	}
}

func TestKeyOfAClientThatDoesNotConfirmRunsAtMostOnce(t *testing.T) {
	h := newHosts(t)
	h.ask(1, Acquire{OnceFor: "released client"}, Granted)
	h.do(End{ID: 1})
	h.ask(2, confirming("released client"), Refused)
	h.ask(2, confirming("forgot to confirm"), Granted)
	h.release(2, false)
	h.ask(2, confirming("forgot to confirm"), Refused)
}

func TestEndedOrRevokedGrantCannotBeConfirmed(t *testing.T) {
	h := newHosts(t)
	h.ask(1, confirming("k"), Granted)
	h.ask(2, confirming("k"), Waiting)
	stale := h.grant(1)
	h.do(Revoke{Lock: "job", Grant: stale, Cause: ByOperator, By: "ann"})
	revoked := h.confirm(1)
	h.release(1, true)
	if ended := h.do(ConfirmRun{Lock: "job", Grant: stale}); revoked.Status != Refused || ended.Status != Refused || !h.want(2, Granted).Unconfirmed {
		t.Errorf("revoked: %+v, ended: %+v", revoked, ended)
	}
}

func TestWaitersForAnOutcome(t *testing.T) {
	retry := scheduled("k")
	retry.RetryFailed = true
	h := newHosts(t)
	h.ask(1, scheduled("k"), Granted)
	h.ask(2, retry, Waiting)
	h.ask(3, scheduled("k"), Waiting)
	h.ask(4, confirming("k"), Waiting)
	h.confirm(1)
	h.want(3, Waiting)
	h.want(4, Refused)
	h.release(1, true)
	h.want(3, Refused)

	// If the retry never starts, the failure stands again for those who waited behind it.
	h.ask(3, scheduled("k"), Waiting)
	h.do(ClearRun{Lock: "job", Key: "k", Grant: h.grant(2)})
	h.want(3, Refused)
}

// One failure of a frequent job kept its alert on for 45 days.
func TestWhichSuccessEndsAFailure(t *testing.T) {
	for _, c := range []struct {
		rule    FailureRule
		request func(string) Acquire
		want    []string
	}{
		{FailuresByRun, scheduled, nil},
		{FailuresByRun, confirming, []string{"failed", "unstarted"}},
		{FailuresPerKey, scheduled, []string{"failed", "unstarted"}},
		{FailuresUntilSuccess, confirming, nil},
	} {
		h := newHosts(t)
		h.do(DeclareJob{SetJob: SetJob{Lock: "job", Schedule: nightly}, Failures: c.rule})
		h.do(StartFailed{Lock: "job", Key: "unstarted", Remember: time.Hour})
		h.run(c.request("failed"), true)
		wantFailed(t, h.s, "failed", "unstarted")
		h.run(c.request("next"), false)
		wantFailed(t, h.s, c.want...)
		h.ask(1, c.request("failed"), Refused)
	}
}

func TestRetiredJobStaysRetiredUnderItsSchedule(t *testing.T) {
	h := newHosts(t)
	ensure := DeclareJob{SetJob: SetJob{Lock: "job", Schedule: nightly}, IfNew: true}
	wantRetired := func(want bool) {
		t.Helper()
		h.do(ensure)
		if j, _ := h.s.Job("job"); h.s.IsRetired("job") != want || j.Declared() == want {
			t.Fatalf("got %+v, want retired=%v", j, want)
		}
	}
	wantRetired(false)
	h.do(DeclareJob{SetJob: SetJob{Lock: "job", Schedule: Schedule{Every: time.Hour}}, IfNew: true})
	if j, _ := h.s.Job("job"); j.Schedule != nightly {
		t.Errorf("a second host replaced the declaration: %+v", j.Schedule)
	}
	h.do(RetireJob{Lock: "job"}) // it has no run that could remember that
	wantRetired(true)
	h.run(scheduled("failed"), true)
	h.ask(1, scheduled("unstarted"), Granted)
	h.release(1, true)
	wantRetired(true)
	wantFailed(t, h.s)
	h.run(confirming("by hand"), false)
	wantRetired(false)
}

// A job that ran every five minutes alerted from its 35th day on.
func TestFrequentJobWithDefaultRetentionDoesNotAlert(t *testing.T) {
	const all = MaxRuns + MaxArchived
	s := newHosts(t).s // at version 10, whose log a later release replays
	alerts := func(lock string) bool { j, _ := s.Job(lock); return j.ForgottenEarly > 0 }
	backfill(t, s, "job", 0, all+1, DefaultRemember)
	wantKeys(t, s, "job", all, 1)
	if alerts("job") || s.RunTotals().ForgottenEarly != 0 {
		t.Fatal("the default retention raises an alert")
	}
	last, _, _ := s.Lane(1, 0)
	chosen := Acquire{Session: 1, Request: Request{N: last.N + 1}, Lock: "job", OnceFor: "chosen", Remember: DefaultRemember, Run: RunTerms{RememberGiven: true}}
	mustApply(t, s, 0, Release{Session: 1, Grant: mustApply(t, s, 0, chosen).Results[0].Grant.Number})
	backfill(t, s, "job", all+1, all+2+MaxRuns, DefaultRemember)
	if s = reload(t, s); !alerts("job") || s.RunTotals().ForgottenEarly != 1 {
		t.Error("a retention that the caller chose was cut short without an alert")
	}
}

func TestVersion10Formats(t *testing.T) {
	s, err := Decode(bytes.NewReader(readGolden(t, "state_v9")))
	if err != nil {
		t.Fatal(err)
	}
	mustApply(t, s, 0, SetVersion{Version: ConfirmVersion}, SetJob{Lock: "retired", Schedule: nightly}, RetireJob{Lock: "retired"})
	terms := RunTerms{Confirm: true, AwaitOutcome: true, RememberGiven: true, Schedule: "TZ=UTC @daily; @hourly"}
	acquire := func(lane uint32, lock string) Acquire {
		return Acquire{Session: 1, Request: Request{Lane: lane, N: 1}, Lock: lock, OnceFor: "k", Remember: time.Hour, Run: terms}
	}
	commands := []Command{
		DeclareJob{SetJob{Lock: "job", Schedule: Schedule{Cron: "@daily; @hourly", TimeZone: "UTC"}}, FailuresPerKey, false, true, false},
		acquire(7, "confirmed"), ConfirmRun{Lock: "confirmed", Grant: s.LastNumber() + 1},
		acquire(8, "job"), acquire(9, "job"),
		Acquire{Session: 1, Request: Request{Lane: 10, N: 1}, Lock: "confirmed", InElection: true},
	}
	entry, err := EncodeEntry(Header{}, commands)
	if err != nil {
		t.Fatal(err)
	}
	mustApply(t, s, 0, commands...)
	for name, data := range map[string][]byte{"entry_v1_confirm": entry, "state_v10": encoded(t, s)} {
		if *rewriteGolden {
			if err := os.WriteFile("testdata/"+name+".golden", []byte(hexLines(data)), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if !bytes.Equal(data, readGolden(t, name)) {
			t.Errorf("%s has changed, which needs a new format version", name)
		}
	}
	if e, err := DecodeEntry(1, 1, entry); err != nil || !reflect.DeepEqual(e.Commands, commands) {
		t.Errorf("decoded %+v, %v", e.Commands, err)
	}
	stored := reload(t, s)
	wantFailed(t, stored, "archived", "unstarted")
	for _, w := range stored.QueuedRequests(1) {
		if !w.HasValue && (w.Kind == KindCandidate) != (w.Lock == "confirmed") {
			t.Errorf("the fixture has the waiter %+v", w)
		}
	}
	job, _ := stored.Job("job")
	running := job.Runs()[len(job.Runs())-1]
	if job.FailureRule != FailuresPerKey || job.RestartedAt == 0 || !running.unconfirmed || running.Schedule != terms.Schedule || !stored.IsRetired("retired") {
		t.Errorf("the fixture has %+v and %+v", job, running)
	}
}

func TestOnlyTheHolderConfirmsInItsSessionsName(t *testing.T) {
	h := newHosts(t)
	h.do(SetVersion{Version: RenewalVersion})
	monday := confirming("monday")
	monday.Session, monday.Request, monday.Lock, monday.Remember = 1, Request{N: 1}, "job", DefaultRemember
	cmd := ConfirmRun{Lock: "job", Grant: h.do(monday).Grant.Number}
	for session, want := range map[SessionID]Reason{2: NotHeld, 99: SessionLost} {
		cmd.Session = session
		if r := h.do(cmd); r.Status != Refused || r.Refusal.Reason != want {
			t.Errorf("session %d: %s", session, formatResult(r))
		}
	}
	cmd.Session = 1
	for range 2 {
		if r := h.do(cmd); r.Status != Done {
			t.Errorf("the holder: %s", formatResult(r))
		}
	}
	if got := VersionOf(cmd); got != RenewalVersion {
		t.Errorf("it needs version %d", got)
	}
}

func TestProvisionalDeclarationIsStored(t *testing.T) {
	cmd := DeclareJob{SetJob: SetJob{Lock: "job", Schedule: nightly}, Provisional: true}
	data, err := EncodeEntry(Header{}, []Command{cmd})
	if err != nil {
		t.Fatal(err)
	}
	entry, err := DecodeEntry(1, 1, data)
	if err != nil || entry.Commands[0] != cmd || VersionOf(cmd) != LimitsVersion {
		t.Fatalf("the entry has %+v, %v, and needs version %d", entry, err, VersionOf(cmd))
	}
	s := testState()
	mustApply(t, s, 0, SetVersion{Version: LimitsVersion})
	for _, cmd.Provisional = range []bool{true, false} {
		mustApply(t, s, 0, cmd)
		if s, err = Decode(bytes.NewReader(encoded(t, s))); err != nil {
			t.Fatal(err)
		}
		if job, _ := s.Job("job"); job.Provisional != cmd.Provisional {
			t.Errorf("after %+v, the job is %+v", cmd, job)
		}
	}
}
