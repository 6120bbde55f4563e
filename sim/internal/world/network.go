package world

import (
	"math/rand/v2"
	"time"

	"holdfast/server/core"
	"holdfast/sim/internal/random"
	"holdfast/sim/internal/spec"
)

// A network carries messages between processes. A link from one process to
// another keeps their order, as TCP does, but for those that a fault lets
// overtake.
type network struct {
	w       *World
	Rng     *rand.Rand
	Links   map[endpoints]*link
	pending [trafficKinds]pendingFaults
}

type endpoints struct{ From, To *Process }

// A line is the state of one link.
type link struct {
	Cuts        int           // reasons for which nothing passes
	Slow        time.Duration // added to every delay
	lastArrival time.Duration // when the latest message arrives
	// mended is when the latest fault of the link ended.
	Repaired time.Duration
	// missed are how many calls were singled out and lost, none long after the
	// one before; the last one at missedAt.
	Missed   int
	MissedAt time.Duration
}

// misses notes a lost call. Two in a row are as bad as a cut link: a client
// notices each by its silence only, which takes it most of a short lease.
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

// An exchange is one direction of one kind of talk: faults may happen to it
// alone.
type Traffic uint8

// The exchanges. An answer's is its request's + 1.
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
	callsOperator // of an operator
	_
	GateArms
	_
	GateWrites
	_
	betweenMembers
	_
	snapshotTransfers
	_
	trafficKinds
)

var trafficNames = [trafficKinds]string{
	callsOpen: "open", callsKeepalive: "keepalive", callsAcquire: "acquire", callsCancel: "cancel", callsRelease: "release",
	callsEnd: "end of session", callsValue: "value", callsOperator: "operator request", GateArms: "arming", GateWrites: "write",
	betweenMembers: "message between members", snapshotTransfers: "snapshot",
}

// String names the exchange and its direction.
func (e Traffic) String() string {
	if name := trafficNames[e]; name != "" {
		return name
	}
	return "answer to " + trafficNames[e-1]
}

// hurt is what happens to the next messages of one exchange.
type pendingFaults struct{ lose, repeat int }

// exchangeOf is the exchange of a client's or an operator's call.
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

// line is the state of a link. The map is never ranged over: its order would
// be another each time.
func (n *network) Link(from, to *Process) *link {
	l := n.Links[endpoints{from, to}]
	if l == nil {
		l = &link{}
		n.Links[endpoints{from, to}] = l
	}
	return l
}

// carry brings a message to its receiver: arrive happens at that end, even if
// the process there is down or stands still; lost, if not nil, tells the sender,
// sometimes, that it did not arrive.
func (n *network) Send(what Traffic, from, to *Process, arrive, lost func()) {
	w, l := n.w, n.Link(from, to)
	h := &n.pending[what]
	gone := l.Cuts > 0 || n.fault(spec.Drop)
	if !gone && n.targeted(&h.lose, spec.LoseCall) {
		l.NoteLoss(w.Now, w.TTL)
		gone = true
	}
	if gone {
		if lost != nil && n.Rng.IntN(2) == 0 {
			w.After(random.Between(n.Rng, time.Millisecond, w.TTL/2), lost)
		}
		return
	}
	d := random.Between(n.Rng, 50*time.Microsecond, 2*time.Millisecond) + l.Slow
	if n.fault(spec.Delay) {
		d += random.Between(n.Rng, 10*time.Millisecond, 2*w.TTL)
	}
	at := w.Now + d
	if what != snapshotTransfers && !n.fault(spec.Reorder) { // a snapshot has its own connection
		at = max(at, l.lastArrival)
		l.lastArrival = at
	}
	w.After(at-w.Now, arrive)
	if n.fault(spec.Duplicate) || n.targeted(&h.repeat, spec.RepeatCall) {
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

// singled reports whether a message is one of those that a fault singled out.
func (n *network) targeted(left *int, f spec.Fault) bool {
	if *left == 0 || n.w.Healed {
		return false
	}
	*left--
	n.w.Injected[f]++
	return true
}

// cut stops all messages of a link until the function that it returns is
// called.
func (n *network) cut(from, to *Process) (mend func()) {
	l := n.Link(from, to)
	l.Cuts++
	return func() { l.Cuts--; l.Repaired = n.w.Now }
}

// slow makes all messages of a link take longer.
func (n *network) slow(from, to *Process, by time.Duration) (mend func()) {
	l := n.Link(from, to)
	l.Slow += by
	return func() { l.Slow -= by; l.Repaired = n.w.Now }
}

// joined reports whether two servers reach each other at full speed.
func (w *World) Linked(a, b *Server) bool {
	if a == b {
		return true
	}
	there, back := w.Net.Link(&a.Process, &b.Process), w.Net.Link(&b.Process, &a.Process)
	late := max(there.lastArrival, back.lastArrival)-w.Now > 20*time.Millisecond // something on its way holds up the rest
	return there.Cuts+back.Cuts == 0 && there.Slow+back.Slow == 0 && !late
}
