package world

import (
	"math/rand/v2"
	"time"

	"holdfast/internal/sim/random"
	"holdfast/internal/sim/spec"
	"holdfast/internal/state/core"
)

// A network carries messages between processes. Like TCP, each link keeps their order unless a
// fault reorders them.
type network struct {
	w       *World
	Rng     *rand.Rand
	Links   map[endpoints]*link
	pending [trafficKinds]pendingFaults
	Damage  [trafficKinds]struct{ Lost, Repeated, Delayed int } // counts of messages
}

type endpoints struct{ From, To *Process }

// A link is one direction between two processes.
type link struct {
	Cuts        int           // active faults that block it
	Slow        time.Duration // added to every delay
	lastArrival time.Duration // when the latest message arrives
	// Repaired is when its latest fault ended.
	Repaired time.Duration
	// Missed counts the recent messages that targeted faults dropped, the last at MissedAt.
	Missed   int
	MissedAt time.Duration
	// DroppedAt is when it last lost a message without being cut, or 0.
	DroppedAt time.Duration
}

// NoteLoss records a dropped message. Two in a row count as a cut, because a client notices each
// only by a timeout, which uses up most of a short lease.
func (l *link) NoteLoss(now, ttl time.Duration) {
	if now-l.MissedAt > ttl {
		l.Missed = 0
	}
	l.Missed++
	l.MissedAt = now
	if l.Missed >= 2 {
		l.Repaired = now
	}
}

// Traffic is a kind of message that a fault can target.
type Traffic uint8

// The kinds of traffic. That of a response is its request's plus one.
const (
	OtherTraffic Traffic = iota
	_
	callsOpen
	_
	callsKeepalive
	_
	callsAcquire
	_
	callsCancel
	_
	callsRelease
	_
	callsEnd
	_
	callsValue
	_
	callsOperator
	_
	GateArms
	_
	GateWrites
	_
	betweenMembers
	_
	snapshotTransfers
	_
	Confirmations // last, because only some worlds have them
	_
	trafficKinds
)

var trafficNames = [trafficKinds]string{
	callsOpen: "open", callsKeepalive: "keepalive", callsAcquire: "acquire", callsCancel: "cancel", callsRelease: "release",
	callsEnd: "end of session", callsValue: "value", callsOperator: "operator request", GateArms: "arming", GateWrites: "write",
	betweenMembers: "message between members", snapshotTransfers: "snapshot", Confirmations: "confirmation",
}

// String names the kind and its direction.
func (e Traffic) String() string {
	if name := trafficNames[e]; name != "" {
		return name
	}
	return "answer to " + trafficNames[e-1]
}

// pendingFaults counts the next messages of one kind to drop and to duplicate.
type pendingFaults struct{ lose, repeat int }

// TrafficOf classifies a call.
func TrafficOf(m Message) Traffic {
	switch m.Call {
	case CallOpen:
		return callsOpen
	case CallKeepalive:
		return callsKeepalive
	case CallCommand:
		switch m.Cmd.(type) {
		case core.Acquire:
			return callsAcquire
		case core.Cancel:
			return callsCancel
		case core.ConfirmRun:
			return Confirmations
		case core.Release:
			return callsRelease
		case core.End:
			return callsEnd
		case core.Put, core.Delete:
			return callsValue
		}
	}
	return callsOperator
}

// Link returns the state of a link.
func (n *network) Link(from, to *Process) *link {
	l := n.Links[endpoints{from, to}]
	if l == nil {
		l = &link{}
		n.Links[endpoints{from, to}] = l
	}
	return l
}

// Send runs arrive at the receiver, even if that is down or paused. If the message is dropped,
// lost, if not nil, sometimes tells the sender.
func (n *network) Send(what Traffic, from, to *Process, arrive, lost func()) {
	w, l := n.w, n.Link(from, to)
	h := &n.pending[what]
	gone := l.Cuts > 0 || n.fault(spec.Drop)
	if !gone && n.targeted(&h.lose, spec.LoseCall) {
		l.NoteLoss(w.Now, w.TTL)
		gone = true
	}
	if gone {
		n.Damage[what].Lost++
		if l.Cuts == 0 {
			l.DroppedAt = w.Now
		}
		if lost != nil && n.Rng.IntN(2) == 0 {
			w.After(random.Between(n.Rng, time.Millisecond, w.TTL/2), lost)
		}
		return
	}
	d := random.Between(n.Rng, 50*time.Microsecond, 2*time.Millisecond) + l.Slow + w.stormDelay(w.storm.linkDelay)
	if n.fault(spec.Delay) {
		n.Damage[what].Delayed++
		d += random.Between(n.Rng, 10*time.Millisecond, 2*w.TTL)
	}
	at := w.Now + d
	if what != snapshotTransfers && !n.fault(spec.Reorder) { // a snapshot has its own connection
		at = max(at, l.lastArrival)
		l.lastArrival = at
	}
	w.After(at-w.Now, arrive)
	if n.fault(spec.Duplicate) || n.targeted(&h.repeat, spec.RepeatCall) {
		n.Damage[what].Repeated++
		w.After(at-w.Now+random.Between(n.Rng, 0, w.TTL), arrive)
	}
}

// fault draws whether a fault happens to a message.
func (n *network) fault(f spec.Fault) bool {
	if n.w.Healed || !random.Chance(n.Rng, n.w.Rates[f]) {
		return false
	}
	n.w.Injected[f]++
	return true
}

// targeted reports whether a pending fault applies to this message.
func (n *network) targeted(left *int, f spec.Fault) bool {
	if *left == 0 || n.w.Healed {
		return false
	}
	*left--
	n.w.Injected[f]++
	return true
}

// cut blocks a link until repair is called.
func (n *network) cut(from, to *Process) (repair func()) {
	l := n.Link(from, to)
	l.Cuts++
	return func() { l.Cuts--; l.Repaired = n.w.Now }
}

// slow delays the messages of a link until repair is called.
func (n *network) slow(from, to *Process, by time.Duration) (repair func()) {
	l := n.Link(from, to)
	l.Slow += by
	return func() { l.Slow -= by; l.Repaired = n.w.Now }
}

// Linked reports whether two servers reach each other at full speed.
func (w *World) Linked(a, b *Server) bool {
	if a == b {
		return true
	}
	there, back := w.Net.Link(&a.Process, &b.Process), w.Net.Link(&b.Process, &a.Process)
	late := max(there.lastArrival, back.lastArrival)-w.Now > 20*time.Millisecond // a delayed message holds up the rest
	return there.Cuts+back.Cuts == 0 && there.Slow+back.Slow == 0 && !late
}
