package cluster

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"holdfast/wire"
	"holdfast/wire/holdfastv1"
)

// connectLoop keeps one stream until the link is closed: it finds a server,
// drives the stream, and when that breaks looks for the next one at once,
// backing off only while nothing useful comes of it.
func (l *link) connectLoop() {
	defer close(l.ended)
	defer l.book.lookups.Wait()
	for _, endpoint := range l.endpoints {
		l.book.refresh(endpoint)
	}
	if l.rotation.enabled {
		var following sync.WaitGroup
		defer following.Wait()
		following.Go(l.followRotation)
	}
	back := backoff{l: l}
	at := search{l: l, next: rand.IntN(len(l.endpoints)), absent: make(map[string]time.Time)}
	var past history
	for l.ctx.Err() == nil {
		c, unreached := at.connect(&back)
		if c == nil {
			return
		}
		st := newStream(l, c)
		st.unreached = unreached
		past.apply(st)
		l.log.Debug("connected", "server", c.addr)
		st.run()
		if l.ctx.Err() != nil {
			return
		}
		l.mu.Lock()
		// A server that answers some calls and refuses others is not asked
		// again and again at full speed.
		useful := st.useful && !st.refused || time.Since(st.began) > steady
		why, hint := l.mu.why, l.mu.hint
		l.mu.Unlock()
		l.log.Debug("disconnected from server", "server", c.addr, "useful", useful, "reason", why, "leader", hint)
		if useful {
			back.reset()
		}
		if errors.Is(why, errSilent) || wire.RemoteOf(why) != nil {
			at.next++ // it is there, and of no use now
			l.book.demote(c.resolved)
		}
		past.record(st, why)
		at.left(st, why, hint)
		if hint != "" && hint != c.addr && !at.isAbsent(hint) && back.hop(len(l.endpoints)) {
			continue
		}
		back.wait(l.ctx, electing(why))
	}
}

// electing reports whether a server was left because it does not lead: it is
// there, and will soon know who does.
func electing(why error) bool {
	r := wire.RemoteOf(why)
	if r == nil {
		return false
	}
	_, term := r.Leader()
	return term > 0
}

// steady is how long a stream must have stood to count as one that worked, if
// it brought no answer or its server then refused to serve.
const steady = time.Second

// A search knows where the link looks for a server.
type search struct {
	l    *link
	next int // endpoint to begin with; clients spread over the servers
	// absent are the servers that could not be reached, and until when others
	// are tried before them. Followers name a dead leader until they have
	// elected another one: each look at its address would cost as much as a
	// whole attempt may take, if its machine is gone too.
	absent map[string]time.Time
	// silent are the servers whose streams fell silent, oldest first. They are tried
	// last, even if they lead: a path that accepts a connection may still lose its
	// data, and a follower can forward the stream.
	silent []string
	// declined counts the followers that have refused to do so.
	declined int
}

// left notes why a stream was left.
func (s *search) left(st *stream, why error, hint string) {
	if errors.Is(why, errDirect) || st.served && !st.forwarded() && time.Since(st.began) > steady {
		s.silent = nil
	}
	switch addr := st.conn.addr; {
	case errors.Is(why, errSilent):
		s.silent = append(slices.DeleteFunc(s.silent, func(a string) bool { return a == addr }), addr)
		s.silent, s.declined = s.silent[max(len(s.silent)-maxEndpoints, 0):], 0
		if st.forwarded() {
			addr = st.unreached
		}
		s.l.mu.Lock()
		s.l.mu.hint = addr // so that the next server is asked to forward at once
		s.l.mu.Unlock()
	case hint != "" && hint == st.unreached:
		if s.declined++; s.declined >= len(s.l.endpoints) {
			s.silent = nil
		}
	}
}

// leastAbsence is how long a server counts as absent at least.
const leastAbsence = 300 * time.Millisecond

// missed notes that a server could not be reached. It counts as absent for
// twice as long as it took to find out.
func (s *search) missed(addr string, took time.Duration) {
	now := time.Now()
	for a, until := range s.absent {
		if !now.Before(until) {
			delete(s.absent, a)
		}
	}
	s.absent[addr] = now.Add(max(leastAbsence, 2*took))
}

func (s *search) isAbsent(addr string) bool {
	return time.Now().Before(s.absent[addr]) || slices.Contains(s.silent, addr)
}

// candidates are the leader that was named, and every endpoint in turn, from
// next on; but absent ones come last.
func (s *search) candidates(hint string) []string {
	var here, gone []string
	add := func(addr string) {
		if s.isAbsent(addr) {
			gone = append(gone, addr)
		} else {
			here = append(here, addr)
		}
	}
	if hint != "" {
		add(hint)
	}
	for i := range s.l.endpoints {
		if e := s.l.endpoints[(s.next+i)%len(s.l.endpoints)]; e != hint {
			add(e)
		}
	}
	slices.SortStableFunc(gone, func(a, b string) int { return slices.Index(s.silent, a) - slices.Index(s.silent, b) })
	return append(here, gone...)
}

// connect tries the candidates, round after round, and returns the first connection
// to a lock service; nil if the link is closed first. unreached is the leader that
// was named, if the connection is to another server.
func (s *search) connect(back *backoff) (c *conn, unreached string) {
	l := s.l
	l.mu.Lock()
	hint := l.mu.hint
	l.mu.hint = ""
	l.mu.Unlock()
	a := l.newAttempts(l.ctx)
	for s.round(a, hint); a.ctx.Err() == nil; s.round(a, hint) {
		hint = ""
		back.wait(a.ctx, false)
	}
	if c = a.finish(); c == nil {
		return nil, ""
	}
	delete(s.absent, c.addr)
	if i := slices.Index(l.endpoints, c.addr); i >= 0 {
		s.next = i // tried first when this connection breaks
	}
	if c.addr == hint {
		return c, ""
	}
	return c, hint
}

// round tries each candidate once, and records on the link why each failed.
func (s *search) round(a *attempts, hint string) {
	candidates := s.candidates(hint)
	wait := s.l.attemptTimeout(len(candidates))
	var failures []error
	for _, endpoint := range candidates {
		began := time.Now()
		if a.ctx.Err() == nil {
			failures = append(failures, a.try(endpoint, wait)...)
		}
		if a.ctx.Err() != nil {
			return
		}
		s.missed(endpoint, time.Since(began))
		s.l.failed(errors.Join(failures...)) // for callers whose time ends meanwhile
	}
	if allTLSMismatches(failures) && s.l.onMismatch != nil {
		s.l.onMismatch(errors.Join(failures...))
	}
}

// directEvery is how often a client whose stream is passed on looks whether the
// leader can be reached by now.
const directEvery = 30 * time.Second

var errDirect = errors.New("the leader is directly reachable again")

// forwarded reports whether the stream's server was asked to pass it on, and did not
// lead itself at the time.
func (st *stream) forwarded() bool {
	return st.unreached != "" && st.conn.status.GetLeaderId() != st.conn.status.GetNodeId()
}

// goDirect leaves a stream that another member passes on to the leader, once the
// leader itself can be reached. It returns when the stream is left.
func (l *link) goDirect(st *stream) {
	t := time.NewTimer(0)
	defer t.Stop()
	var neededUntil time.Time
	for {
		every := st.directEvery
		if time.Now().Before(neededUntil) {
			every = min(every, time.Second)
		}
		t.Reset(every/2 + rand.N(every)) // not all clients at once
		select {
		case <-t.C:
		case <-st.needDirect:
			neededUntil = time.Now().Add(defaultDeadline)
		case <-st.ctx.Done():
			return
		}
		leads, known := l.leads(st.ctx, st.unreached)
		if leads {
			l.leave(st, errDirect, st.unreached)
		}
		if known {
			return // else it is an old leader that came back: nothing is passed on to it
		}
	}
}

// leads asks a server whether it leads; known is false if it cannot be reached,
// or knows of no leader.
func (l *link) leads(ctx context.Context, addr string) (leads, known bool) {
	ctx, cancel := context.WithTimeout(ctx, maxAttempt)
	defer cancel()
	a := l.newAttempts(ctx)
	a.try(addr, maxAttempt)
	c := a.finish()
	if c == nil {
		return false, false
	}
	defer c.close()
	r, err := c.rpc.GetStatus(ctx, connect.NewRequest(&holdfastv1.GetStatusRequest{}))
	if err != nil || r.Msg.GetLeaderId() == 0 {
		return false, false
	}
	return r.Msg.GetLeaderId() == r.Msg.GetNodeId(), true
}

// backoff spaces the tries to connect: a short random wait after a stream that
// worked, so that the clients of a restarted server do not all come at once,
// then doubling up to a second, and less for short leases. While the servers
// say that they do not lead, it grows less at first: an election takes a second
// or two, and who waits longer than it adds to the time without a grant.
type backoff struct {
	l     *link
	tries int
	hops  int
}

// The longest wait during an election, before its random part, and after how
// many tries (some four seconds) it is taken for an outage.
const (
	electionPause = 150 * time.Millisecond
	electionTries = 40
)

func (b *backoff) reset() { b.tries, b.hops = 0, 0 }

// hop reports whether to follow a leader's address without a wait. Servers
// that point at each other must not be asked in a tight loop.
func (b *backoff) hop(endpoints int) bool {
	b.hops++
	return b.hops <= endpoints+1
}

// pause is the next interval; the wait is a quarter to five quarters of it.
func (b *backoff) pause(electing bool) time.Duration {
	most := time.Second
	b.l.mu.Lock()
	least := b.l.mu.least
	b.l.mu.Unlock()
	if least > 0 {
		most = min(most, max(least/8, 50*time.Millisecond))
	}
	if electing && b.tries < electionTries {
		most = min(most, electionPause)
	}
	d := min(25*time.Millisecond<<min(b.tries, 10), most)
	b.tries++
	return d
}

// wait sleeps for the next interval, or until ctx ends.
func (b *backoff) wait(ctx context.Context, electing bool) {
	b.hops = 0
	d := b.pause(electing)
	t := time.NewTimer(d/4 + rand.N(d))
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}
