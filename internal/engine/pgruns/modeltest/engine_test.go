//go:build integration

package modeltest

import (
	"fmt"
	"slices"

	"holdfast/fence"
	"holdfast/internal/driver"
	"holdfast/internal/engine/pgruns"
	"holdfast/internal/state/jobhealth"
)

// engine calls the SQL as the Go client and the operator's commands do.
type engine struct {
	db        *database
	clients   *clients
	reference *server // has taken the current step already; it says who is still there to call

	names   map[string]grantNames // by lock
	highest map[string]uint64     // each lock's highest token so far
	fences  map[requestID]uint64  // the revocation tokens
	slots   map[requestID]uint32
}

func newEngine(db *database, c *clients, reference *server) *engine {
	db.reset()
	e := &engine{
		db: db, clients: c, reference: reference, names: map[string]grantNames{},
		highest: map[string]uint64{}, fences: map[requestID]uint64{}, slots: map[requestID]uint32{},
	}
	for _, lock := range locks {
		e.names[lock] = grantNames{}
	}
	return e
}

// reply is what the functions return.
type reply struct {
	State            string
	Number           uint64
	TokenPrefix      string `json:"token_prefix"`
	LimitInUse       uint32 `json:"limit_in_use"`
	Waiters, Attempt int
	Run              *driver.Run
	Holder           struct{ Number uint64 }
	Held             []heldGrant
	Revoked          map[string]struct{ Cause string }
}

type heldGrant struct {
	Grant     string
	Contended bool
}

func (e *engine) call(function string, args ...any) (r reply) {
	e.db.call(&r, function, args...)
	return r
}

// take applies a step, and returns its answer and those of the waiters that it has ended.
func (e *engine) take(s step) (answer, map[requestID]answer) {
	var a answer
	owner, number := sessionName(s.id.owner), e.names[s.lock].numberOf(s.id)
	switch s.action {
	case openSession:
		name := sessionName(s.session)
		a.state = e.call("open", pgruns.Protocol, name, s.ttl.Milliseconds(), channel, name, hostOf(name)).State
	case keepalive:
		a = e.keepalive(s.session)
	case endSession:
		e.call("end", sessionName(s.session))
	case passTime:
		e.recordLosses()
		e.db.exec(e.db.aging)
	case acquire, repeat:
		a = e.acquire(s.request)
	case cancel:
		e.call("release", owner, s.id.lane, s.id.n, s.lock)
	case cancelEarly:
		e.call("release", owner, s.id.lane, s.id.n, nil) // the client need not know the lock
	case confirm:
		a.state = e.call("confirm", s.lock, number, true).State
	case refund:
		e.call("confirm", s.lock, number, false)
	case release:
		if s.key == "" {
			e.call("release", owner, s.id.lane, s.id.n, s.lock, number)
		} else if s.failed {
			a.state = e.call("release", owner, s.id.lane, s.id.n, s.lock, number, "failed", 1, "").State
		} else {
			a.state = e.call("release", owner, s.id.lane, s.id.n, s.lock, number, "succeeded").State
		}
	default:
		a = e.operate(s)
	}
	return a, e.pollWaiters(s)
}

func (e *engine) acquire(r request) answer {
	var maxHold *int64
	if r.maxHold > 0 {
		maxHold = new(r.maxHold.Milliseconds())
	}
	args := []any{
		sessionName(r.id.owner), r.id.lane, r.id.n, r.lock, r.try,
		max(r.limit, 1), r.shared, r.awaitsLimit, maxHold, "plain",
	}
	if r.key != "" {
		args = append(args, r.key, r.retryFailed, r.awaitOutcome, r.willConfirm, r.remember.Milliseconds(), r.schedule)
	}
	got, names := e.call("acquire", args...), e.names[r.lock]
	switch got.State {
	case "held":
		if names[got.Number] != r.id {
			e.noteToken(r.lock, got.Number)
			names[got.Number] = r.id
		}
		token := e.token(r.lock, got.TokenPrefix)
		e.slots[r.id] = token.Slot
		return answer{got.State, join(when(got.Attempt > 0, fmt.Sprint("attempt ", got.Attempt)),
			names.describeToken(got.Number, token.Number, token.Slot, token.Mode == fence.Shared))}
	case "used":
		return answer{got.State, names.brief(got.Run)}
	case "refused":
		return answer{got.State, names.describeRefusal(got.Holder.Number, got.Waiters, got.LimitInUse)}
	}
	return answer{state: got.State}
}

func (e *engine) token(lock, prefix string) fence.Token {
	token, err := pgruns.Token(lock, prefix)
	if err != nil {
		e.db.fail("%v", err)
	}
	return token
}

// noteToken checks that a new token, of a grant or a revocation, is above all earlier ones of its lock.
func (e *engine) noteToken(lock string, number uint64) {
	if number <= e.highest[lock] {
		e.db.fail("token %d of lock %s is not above the earlier token %d", number, lock, e.highest[lock])
	}
	e.highest[lock] = number
}

func (e *engine) keepalive(session int) answer {
	got := e.call("keepalive", sessionName(session))
	var grants []string
	for _, r := range e.clients.calls {
		if r.id.owner != session {
			continue
		}
		grant := fmt.Sprintf("%d.%d", r.id.lane, r.id.n)
		if i := slices.IndexFunc(got.Held, func(h heldGrant) bool { return h.Grant == grant }); i >= 0 {
			grants = append(grants, describeHeld(r.id, got.Held[i].Contended, ""))
		} else if revoked, found := got.Revoked[grant]; found && e.reference.holds(r.id) {
			grants = append(grants, describeHeld(r.id, false, revoked.Cause))
		}
	}
	return answer{got.State, join(grants...)}
}

// operate applies an operator's step.
func (e *engine) operate(s step) answer {
	switch s.action {
	case revoke:
		got := e.call("revoke", s.lock, e.names[s.lock].numberOf(s.id), operator, s.atOnce)
		var token uint64
		if got.TokenPrefix != "" {
			t := e.token(s.lock, got.TokenPrefix)
			token = t.Number
			if t.Mode != fence.Revocation || t.Slot != e.slots[s.id] {
				e.db.fail("the revocation token is %v, but the grant had slot %d", t, e.slots[s.id])
			}
		}
		if first := e.fences[s.id]; token != 0 && first == 0 {
			e.fences[s.id] = token
			e.noteToken(s.lock, token)
		} else if token != 0 && token != first {
			e.db.fail("the repeated revocation has token %d, but the first had %d", token, first)
		}
		return foundIf(token != 0)
	case clearKey:
		var run *driver.Run
		e.db.call(&run, "clear", s.lock, s.key)
		if run == nil {
			return foundIf(false)
		}
		if run.Outcome == "running" {
			return answer{state: "still running"}
		}
		return answer{"cleared", e.names[s.lock].brief(run)}
	case declare:
		e.db.exec(`SELECT @.holdfast_declare($1, '', '', $2, 0, $3, $4, false)`,
			s.lock, tick.Milliseconds(), jobhealth.FailureRuleNames[s.rule], s.ifNew)
	case retire:
		var found bool
		e.db.call(&found, "retire", s.lock)
		return foundIf(found)
	case dismiss:
		var count *int
		e.db.call(&count, "dismiss", s.lock, s.key)
		if count == nil {
			return foundIf(false)
		}
		return answer{"dismissed", fmt.Sprint(*count, " keys")}
	case startFailed:
		e.db.exec(`SELECT @.holdfast_start_failed($1, $2, $3, $4, '', $5)`,
			s.lock, s.key, operator, hostOf(operator), s.remember.Milliseconds())
	}
	return answer{}
}
