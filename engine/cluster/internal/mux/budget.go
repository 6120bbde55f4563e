package mux

import (
	"cmp"
	"iter"
	"time"

	"holdfast/engine/cluster/internal/dial"
)

const (
	// MaxSilence is the longest that a server is given to respond, unless it is known to be slow.
	MaxSilence   = 5 * time.Second
	firstSilence = 3 * time.Second
	minSilence   = 400 * time.Millisecond
	// silencesPerLease is how many silent streams a lease has time for.
	silencesPerLease = 3

	// stallDelay is how long a stream may be silent before the client probes it and asks
	// another member who leads, because the silence limit is much longer than an
	// election. A leader that is merely slow is not left.
	stallDelay = 750 * time.Millisecond

	// A server gets slowFactor times as much extra time as its responses exceed slowResponse.
	slowResponse = 250 * time.Millisecond
	slowFactor   = 10

	// roundTripsToMove covers a new connection, its TLS handshake and status call, the attachment and the renewal.
	roundTripsToMove = 5

	// longTTL is the shortest lease that leaves time to wait for a busy service.
	longTTL = 10 * time.Second
)

// A situation is all that [budgetFor] knows about a client.
type situation struct {
	minTTL time.Duration // 0 without a session
	// leases is a sequence because a client may have very many, and they are rarely needed.
	leases   iter.Seq[lease]
	silences int // streams left for silence since one last recovered

	hasCalls    bool // a call is unsettled, if only a keepalive
	callerWaits bool // something other than a keepalive needs the service

	stream *streamState // nil while the client has none
}

// A lease describes one session.
type lease struct {
	ttl      time.Duration
	workTime time.Duration // how long after a renewal its owner's work can go on
	age      time.Duration // since its latest renewal
	ending   bool          // it is no longer renewed
}

// streamState describes the client's stream.
type streamState struct {
	served           bool // as in [dial.Report]
	forwarded        bool
	scarceHandshakes bool          // the client has lately waited long for one
	connectLatency   time.Duration // of the status call before the stream
	lastWait         time.Duration // for the latest message that was due
	quiet            time.Duration // the length of the current silence
}

// A budget says how long a client waits for a server.
type budget struct {
	// With a stream: how long it may be silent before it is probed, and before it is left.
	probeAfter, leaveAfter time.Duration
	// seeksSuccessor says to ask the other members who leads, together with the probe.
	seeksSuccessor bool

	// Without a stream: whether to reconnect only for the next call, and how to search.
	awaitsDemand bool
	patience     dial.Patience
}

// budgetFor divides the time that a client's leases leave between its server and the other
// members (C7). A client that moves too soon adds to the load of a busy service, and one that
// moves too late loses its work to a frozen server. It is a pure function.
func budgetFor(s situation) budget {
	var b budget
	longLeases := s.minTTL >= longTTL
	onlyRenews := longLeases && !s.callerWaits

	if s.stream == nil {
		// A leader's clients all lose their streams at once. Waiting for a call spreads their
		// return over some seconds, with waiting callers and the oldest leases first.
		b.awaitsDemand = longLeases && !s.hasCalls
		if onlyRenews {
			// When all members have restarted, a busy one is much more likely than a frozen
			// one, and each further handshake takes time from other clients.
			b.patience = s.patience()
		}
		return b
	}

	limit := silenceLimit(s.minTTL, s.silences)
	var extra time.Duration
	if longLeases || s.minTTL == 0 {
		// Reconnecting would only add to the load of a service that is known to be slow.
		extra = s.allowance()
	}
	if extra > 0 && s.stream.served && s.silences == 0 {
		// A slow server may freeze, so the first silence leaves time to renew at another member.
		// If a new stream is silent too, the whole service is probably busy, and moving on
		// sooner would save nothing.
		extra = max(s.withinLeases(limit+extra)-limit, 0)
	}
	b.leaveAfter = limit + extra

	lastProbe := max(b.leaveAfter-stallDelay, stallDelay)
	switch {
	case !onlyRenews:
		// An election is much shorter than the limit, so a successor may already serve.
		b.seeksSuccessor = true
		b.probeAfter = stallDelay + extra*3/4
	case s.stream.served || s.stream.forwarded:
		// Most of a fleet only renews, and must not multiply its load on a slow leader.
		b.probeAfter = min(stallDelay+extra/2, lastProbe)
	default:
		// A new stream to the leader is probed last, because its path was just measured.
		b.probeAfter = lastProbe
	}
	return b
}

// silenceLimit returns the least time that a silent server gets. It grows while reconnecting
// does not help, so that a slow service is not drowned in reconnects. It exceeds a quarter of
// the shortest TTL only once that lease is used up.
func silenceLimit(minTTL time.Duration, silences int) time.Duration {
	limit := MaxSilence
	if silences == 0 {
		limit = firstSilence
	}
	if minTTL == 0 {
		return limit
	}
	doublings := min(max(silences+1-silencesPerLease, 0), 4)
	return min(max(minTTL/4, minSilence)<<doublings, limit)
}

// allowance returns the extra time that the server's recent response times call for.
func (s situation) allowance() time.Duration {
	observed := s.stream.lastWait
	if !s.stream.served {
		// A new stream has few responses to judge by, so the effort of connecting counts too.
		observed = max(observed, s.stream.connectLatency)
		if s.stream.scarceHandshakes {
			observed = max(observed, time.Second)
		}
	}
	if observed < slowResponse {
		return 0
	}
	limit := min(MaxSilence, cmp.Or(s.minTTL/3, MaxSilence))
	return min(slowFactor*(observed-slowResponse), limit) << min(s.silences, 3)
}

// withinLeases shortens a wait, counted from the start of the silence, to what every lease
// allows. It ignores those whose work another member could not save.
func (s situation) withinLeases(wait time.Duration) time.Duration {
	// A delay that was already there when the client connected is probably that of its path.
	roundTrip := min(s.stream.connectLatency, s.stream.lastWait)
	for l := range s.leases {
		age := l.age - s.stream.quiet
		if l.ending || age > l.ttl {
			continue
		}
		if roundTripsToMove*roundTrip > l.workTime/4 {
			continue // the last quarter is too short to move, so only waiting can help
		}
		wait = min(wait, l.timeForOneServer()-age)
	}
	return wait
}

// patience returns what the leases allow the search of a client that only renews them.
func (s situation) patience() dial.Patience {
	left := s.minTTL
	for l := range s.leases {
		if l.age > l.ttl {
			return dial.Patience{Urgency: dial.Prompt} // it is too late to hurry
		}
		left = min(left, l.timeForOneServer()-l.age)
	}
	switch {
	case left > 0:
		return dial.Patience{Urgency: dial.Patient, Left: left}
	case left < 0:
		return dial.Patience{Urgency: dial.Expiring}
	}
	return dial.Patience{Urgency: dial.Prompt}
}

// timeForOneServer returns how long after a renewal the client may still wait for one server.
// The last quarter is reserved for the other members, in case this one cannot serve.
func (l lease) timeForOneServer() time.Duration { return l.workTime * 3 / 4 }
