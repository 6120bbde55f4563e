//go:build integration

package modeltest

import (
	"fmt"
	"slices"
	"time"

	"holdfast/internal/state/core"
)

// server is the reference: the server's state machine, with a leader that acts on every deadline.
type server struct {
	state   *core.State
	clients *clients
	index   uint64
	now     core.Clock

	heard     map[int]core.Clock    // each session's last renewal
	told      map[uint64]core.Clock // when a keepalive first reported a grant as revoked
	names     grantNames
	forgotten map[requestID]bool // the runs of these grants

	woken         map[requestID]answer // the waiters that the current step has answered
	justForgotten []string             // by the current step, for the transcript
}

func newServer(c *clients) *server {
	s := &server{
		state: core.New(core.Config{Domain: [16]byte{1}, Incarnation: 1, Version: core.NewestVersion()}), clients: c,
		heard: map[int]core.Clock{}, told: map[uint64]core.Clock{}, names: grantNames{}, forgotten: map[requestID]bool{},
	}
	s.apply(core.SetTime{UnixMilli: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli()})
	return s
}

// apply applies one command, a millisecond after the one before.
func (s *server) apply(c core.Command) core.Result {
	s.index++
	s.now += core.Clock(time.Millisecond)
	applied, err := s.state.Apply(core.Entry{Index: s.index, Term: 1, Header: core.Header{Clock: s.now}, Commands: []core.Command{c}})
	if err != nil {
		panic(err)
	}
	for _, e := range applied.Events {
		if e.Kind == core.EventForgotten {
			s.forgotten[s.names[e.Grant]] = true
			if e.Cause == core.CauseExpired {
				s.justForgotten = append(s.justForgotten, e.Lock+": forgot key "+e.OnceFor)
			}
		}
	}
	for _, n := range applied.Notices {
		id := requestID{int(n.Session), n.Request.Lane, n.Request.N}
		if n.Result.Status != core.Cancelled && s.alive(id.owner) {
			s.woken[id] = s.acquired(id, n.Result)
		}
	}
	return applied.Results[0]
}

func (s *server) alive(session int) bool { return s.state.HasSession(core.SessionID(session)) }

// holder returns the grant of a request, if it is held.
func (s *server) holder(id requestID) (core.HolderView, bool) {
	return s.state.GrantByNumber(s.names.numberOf(id))
}

func (s *server) holds(id requestID) bool {
	_, held := s.holder(id)
	return held
}

// take applies a step, and returns its answer and those of the waiters that it has ended.
func (s *server) take(st step) (answer, map[requestID]answer) {
	s.woken, s.justForgotten = map[requestID]answer{}, nil
	var a answer
	switch st.action {
	case openSession:
		name := sessionName(st.session)
		s.apply(core.Open{ID: core.SessionID(st.session), SecretHash: [32]byte{byte(st.session)}, TTL: st.ttl, Label: name, Host: hostOf(name)})
		s.heard[st.session] = s.now
		a.state = "open"
	case keepalive:
		a = s.keepalive(st.session)
	case endSession:
		s.apply(core.End{ID: core.SessionID(st.session)})
	case passTime:
		s.passTime()
	case acquire, repeat:
		a = s.acquired(st.id, s.apply(acquireCommand(st.request)))
	case cancel, cancelEarly:
		s.cancel(st.id)
	case confirm:
		a.state = recordedIf(s.apply(core.ConfirmRun{Lock: st.lock, Grant: s.names.numberOf(st.id)}).Status == core.Done)
	case refund:
		s.apply(core.ClearRun{Lock: st.lock, Key: st.key, Grant: s.names.numberOf(st.id)})
	case release:
		a = s.release(st)
	default:
		a = s.operate(st)
	}
	s.declareScheduledJobs()
	return a, s.woken
}

func hostOf(label string) string { return "host-" + label }

func recordedIf(recorded bool) string {
	if recorded {
		return "recorded"
	}
	return "over"
}

func (id requestID) onServer() (core.SessionID, core.Request) {
	return core.SessionID(id.owner), core.Request{Lane: id.lane, N: id.n}
}

func acquireCommand(r request) core.Acquire {
	c := core.Acquire{
		Lock: r.lock, Try: r.try, Shared: r.shared, Limit: r.limit, AwaitsLimit: r.awaitsLimit, MaxHold: r.maxHold,
		OnceFor: r.key, RetryFailed: r.retryFailed, Remember: r.remember,
		Run: core.RunTerms{Confirm: r.willConfirm, AwaitOutcome: r.awaitOutcome, Schedule: r.schedule},
	}
	c.Session, c.Request = r.id.onServer()
	return c
}

// acquired translates the result of a request.
func (s *server) acquired(id requestID, r core.Result) answer {
	switch {
	case r.Status == core.Waiting:
		return answer{state: "waiting"}
	case r.Status == core.Granted && !r.Ended:
		s.names[r.Grant.Number] = id
		return answer{"held", join(when(r.Attempt > 0, fmt.Sprint("attempt ", r.Attempt)),
			s.names.describeToken(r.Grant.Number, r.Grant.Generation, r.Grant.Slot, r.Grant.Shared))}
	case r.Status == core.Settled:
		return answer{state: "settled"}
	case r.Status != core.Refused:
		return answer{state: "over"}
	case r.Refusal.Run != nil:
		return answer{"used", s.names.brief(s.run(r.Refusal.Run))}
	case r.Refusal.Reason == core.SessionLost:
		return answer{state: "lost"}
	case r.Refusal.Holder != nil:
		var limitInUse uint32
		if r.Refusal.Reason == core.LimitMismatch {
			l, _ := s.state.Lock(s.clients.call(id).lock, 0)
			limitInUse = l.Limit
		}
		return answer{"refused", s.names.describeRefusal(r.Refusal.Holder.Number, r.Refusal.Waiters, limitInUse)}
	}
	return answer{"error", r.Refusal.Msg}
}

func (s *server) release(st step) answer {
	held := s.holds(st.id)
	c := core.Release{Session: core.SessionID(st.id.owner), Grant: s.names.numberOf(st.id), Failed: st.failed}
	if st.failed {
		c.Exit = &core.Exit{Code: 1}
	}
	r := s.apply(c)
	return answer{state: recordedIf(held && !r.Ended)}
}

func (s *server) keepalive(session int) answer {
	if !s.alive(session) {
		return answer{state: "lost"}
	}
	s.heard[session] = s.now
	s.freeRevokedGrants(session)
	contended := s.state.Contended(core.SessionID(session))
	var grants []string
	for _, r := range s.clients.calls {
		if h, held := s.holder(r.id); held && r.id.owner == session {
			grants = append(grants, describeHeld(r.id, slices.Contains(contended, h.Number), revokeCauses[h.Cause]))
		}
	}
	return answer{"open", join(grants...)}
}

// passTime moves the clock by one tick, and acts on the deadlines in their order.
func (s *server) passTime() {
	s.now += core.Clock(tick)
	s.apply(core.ForgetRuns{Until: s.now})
	s.forgetLastSuccesses()
	s.revokeLongHolds(s.now - core.Clock(tick/2)) // leases end on the half hour
	var expired []core.SessionView
	for _, v := range s.state.Sessions(0, len(s.heard)) {
		if time.Duration(s.now-s.heard[int(v.ID)]) > v.TTL {
			expired = append(expired, v)
		}
	}
	s.cancelWaits(expired)
	for _, v := range expired {
		since := s.heard[int(v.ID)]
		s.apply(core.Suspect{Since: since, Sessions: []core.SessionID{v.ID}})
		s.apply(core.Expire{ID: v.ID, Since: since})
	}
	s.revokeLongHolds(s.now)
}

func (s *server) revokeLongHolds(until core.Clock) {
	for _, lock := range locks {
		v, _ := s.state.Lock(lock, 0)
		for _, h := range v.Holders {
			if h.EndsAt != 0 && h.EndsAt <= until {
				s.apply(core.Revoke{Lock: lock, Grant: h.Number, Cause: core.ByMaxHold})
			}
		}
	}
}

// operate applies an operator's step.
func (s *server) operate(st step) answer {
	switch st.action {
	case revoke:
		r := s.apply(core.Revoke{Lock: st.lock, Grant: s.names.numberOf(st.id), Now: st.atOnce, Cause: core.ByOperator, By: operator})
		return foundIf(r.Status == core.Done)
	case clearKey:
		r := s.apply(core.ClearRun{Lock: st.lock, Key: st.key, By: operator})
		if r.Status == core.Done {
			return answer{"cleared", s.names.brief(s.run(r.Run))}
		}
		if r.Refusal.Reason != core.NotFound {
			return answer{state: "still running"}
		}
		return foundIf(false)
	case declare:
		s.apply(core.DeclareJob{SetJob: core.SetJob{Lock: st.lock, Schedule: core.Schedule{Every: tick}}, Failures: st.rule, IfNew: st.ifNew})
	case retire:
		return foundIf(s.retire(st.lock))
	case dismiss:
		if _, isJob := s.state.Job(st.lock); !isJob {
			return foundIf(false)
		}
		return answer{"dismissed", fmt.Sprint(s.apply(core.DismissFailures{Lock: st.lock, Key: st.key}).Number, " keys")}
	case startFailed:
		s.apply(core.StartFailed{Lock: st.lock, Key: st.key, Label: operator, Host: hostOf(operator), Remember: st.remember})
	}
	return answer{}
}

const operator = "operator"

func foundIf(found bool) answer {
	if found {
		return answer{state: "done"}
	}
	return answer{state: "not found"}
}
