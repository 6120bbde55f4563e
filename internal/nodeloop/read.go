package nodeloop

import (
	"slices"
	"time"

	"holdfast/internal/planted"
	"holdfast/server/core"
	"holdfast/server/replica"
)

// One turn serves ordinary reads up to these limits, after its keepalives.
const (
	readsPerTurn    = 256
	readTimePerTurn = 2 * time.Millisecond
)

// Read is a request to see the state.
type Read struct {
	Stale  bool // do not confirm leadership first
	Urgent bool // a short lookup that an urgent request depends on
	Detach bool // return an immutable Reading, which may leave the loop
	Done   func(Reading, error)
}

// reads holds the unanswered reads and the read-index round in progress.
type reads struct {
	waiting    []*Read // for the next round
	confirming []*Read // for the current round
	ready      []*Read // for their share of a turn
	leaseWaits bool    // the lease machine needs the next round

	handle  replica.Handle // of the current round; 0 if there is none
	askedAt time.Duration
}

func (r *reads) len() int { return len(r.waiting) + len(r.confirming) + len(r.ready) }

// confirmLeadership starts a read-index round if one is needed. Raft may drop
// the request silently, so it is repeated after an election timeout.
func (l *Loop) confirmLeadership(now time.Duration) {
	r := &l.reads
	due := r.leaseWaits || len(r.waiting) > 0
	if r.handle != 0 {
		due = now-r.askedAt >= l.electionTimeout() && !planted.On("C4-read-asked-once")
	}
	if !l.leading || !due {
		return
	}
	r.confirming = append(r.confirming, r.waiting...)
	r.waiting, r.leaseWaits, r.handle, r.askedAt = nil, false, l.nextHandle(), now
	l.replica.ReadIndex(r.handle)
}

// readReady takes a read that may see the current state or any later one.
func (l *Loop) readReady(r *Read) {
	if r.Urgent {
		l.serveRead(r)
	} else {
		l.reads.ready = append(l.reads.ready, r)
	}
}

func (l *Loop) serveReads() {
	n, ready := 0, l.reads.ready
	for until := l.now() + readTimePerTurn; n < min(len(ready), readsPerTurn) && (n == 0 || l.now() < until); n++ {
		l.serveRead(ready[n])
	}
	l.reads.ready = slices.Delete(ready, 0, n)
}

func (l *Loop) serveRead(read *Read) {
	l.cfg.Observer.Progress()
	st, now := l.State(), l.now()
	if read.Detach {
		st = st.Clone()
	}
	leases := l.lease.View(now)
	r := Reading{
		State:   st,
		Term:    l.replica.Role().Term,
		Info:    ReadInfo{Stale: read.Stale, Index: st.Index()},
		Clock:   max(st.Clock(), l.lease.Clock(now)),
		Heard:   leases.Heard,
		TTLLeft: func(id core.SessionID) time.Duration { return leases.TTLLeft(st, id) },
	}
	if read.Stale && !l.leading {
		r.Info.Age = now - l.peers.leaderSeenAt
	}
	read.Done(r, nil)
}

func failReads(reads []*Read, err error) {
	for _, r := range reads {
		r.Done(Reading{}, err)
	}
}
