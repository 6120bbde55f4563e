package cluster

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"holdfast"
	"holdfast/driver"
	"holdfast/wire"
)

// A link is one client process's line to the service: at most one stream at a
// time, and what outlives streams: the sessions, and the calls without a final
// answer.
//
// States of a stream, as the link sees it: none → (connect, hello) → current →
// left. A stream that was left is never current again, and what it still
// brings is ignored.
type link struct {
	endpoints []string
	dial      dialFunc
	book      addressBook
	tls       func() *tls.Config // nil from it: without TLS
	token     func() string      // "" from it: none
	rotation  rotation
	log       *slog.Logger
	instance  [16]byte // names this client to the service (B12)

	ctx   context.Context // ends with close
	stop  context.CancelFunc
	ended chan struct{} // closed when the connect loop has returned

	directEvery time.Duration // how often [link.goDirect] looks
	onMismatch  func(error)   // called when TLS settings rule out every server; may be nil

	// A locker starts calls with its own lock held, and a grant's context takes that
	// lock. So neither a caller's context nor a locker is used while mu is held.
	mu struct {
		sync.Mutex
		closed    bool
		cur       *stream       // the stream in use; nil while there is none
		changed   chan struct{} // closed and replaced when cur changes
		why       error         // why there is none, as far as known
		refusal   error         // of the last server that knew no leader
		refusedAt time.Time
		hint      string        // where the leader is said to be
		silences  int           // streams left for silence since one last recovered
		least     time.Duration // no session has a shorter TTL; 0: there is none
		seq       uint64
		opens     map[*call]struct{}
		sessions  map[uint64]*session // those that streams must attach to
	}
}

func newLink(endpoints []string, dial dialFunc, tlsNow func() *tls.Config, log *slog.Logger) *link {
	if tlsNow == nil {
		tlsNow = (&Options{}).tls()
	}
	l := &link{endpoints: endpoints, dial: dial, tls: tlsNow, log: log, ended: make(chan struct{}), directEvery: directEvery}
	l.ctx, l.stop = context.WithCancel(context.Background())
	l.book.ctx, l.token = l.ctx, (&Options{}).token
	_, _ = rand.Read(l.instance[:]) // never fails
	l.mu.changed = make(chan struct{})
	l.mu.opens = make(map[*call]struct{})
	l.mu.sessions = make(map[uint64]*session)
	return l
}

var errClosed error = &sentinelError{text: "the client is closed", sentinel: holdfast.ErrLockerClosed}

// close ends the stream and every call, and waits for the goroutines. Calls
// that were sent have an unknown outcome.
func (l *link) close() {
	l.stop()
	l.mu.Lock()
	l.mu.closed = true
	for c := range l.mu.opens {
		l.settleClosed(c)
	}
	for _, s := range l.mu.sessions {
		for c := range s.calls {
			l.settleClosed(c)
		}
	}
	l.mu.Unlock()
	<-l.ended
}

func (l *link) settleClosed(c *call) {
	delete(l.mu.opens, c)
	c.settle(answer{err: &driver.Error{Kind: driver.Unavailable, Outcome: outcomeOf(c), Err: errClosed}})
}

// outcomeOf says what may have become of a call without an answer. link.mu is
// held.
func outcomeOf(c *call) driver.Outcome {
	if c.sent == 0 {
		return driver.No
	}
	return driver.Unknown
}

// do starts c, or joins the same request if it is under way, and waits for the
// final answer, or until ctx ends.
func (l *link) do(ctx context.Context, c *call) answer {
	if err := ctx.Err(); err != nil {
		return answer{err: &driver.Error{Kind: driver.Unavailable, Outcome: driver.No, Err: err}}
	}
	me := make(blockedCaller, 1)
	l.mu.Lock()
	c, err := l.start(c, me)
	l.mu.Unlock()
	if err != nil {
		return answer{err: err}
	}
	select {
	case a := <-me:
		return a
	case <-ctx.Done():
	}
	cause := ctx.Err()
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(me) > 0 {
		return <-me
	}
	return l.giveUp(c, me, cause)
}

// start registers c for a caller and hands it to the current stream, if there
// is one. It returns the call that the caller waits for. link.mu is held.
func (l *link) start(c *call, me caller) (*call, *driver.Error) {
	if l.mu.closed {
		return nil, &driver.Error{Kind: driver.Unavailable, Outcome: driver.No, Err: errClosed}
	}
	if c.sess != nil && c.sess.lost != nil {
		return nil, c.sess.lost
	}
	if c.kind == callKeepalive && c.sess.quit {
		return nil, endedByOwner()
	}
	if c.name.N > 0 {
		if same := c.sess.acquires[c.name]; same != nil {
			same.callers = append(same.callers, me)
			return same, nil
		}
		c.sess.acquires[c.name] = c
	}
	l.mu.seq++
	c.seq = l.mu.seq
	c.callers = append(c.callers, me)
	if c.sess == nil {
		l.mu.opens[c] = struct{}{}
	} else {
		c.sess.calls[c] = struct{}{}
		l.depend(c.sess)
	}
	if l.mu.cur != nil {
		l.mu.cur.offer(c)
	}
	return c, nil
}

// giveUp ends one caller's wait for c, with the error of its context. link.mu is held.
func (l *link) giveUp(c *call, me caller, cause error) answer {
	c.drop(me)
	if c.settled {
		delete(l.mu.opens, c)
	}
	e := &driver.Error{Kind: driver.Unavailable, Outcome: outcomeOf(c)}
	switch {
	case l.mu.cur == nil || l.leaderless():
		e.Err = l.unreached(cause)
	default:
		e.Err = fmt.Errorf("no answer yet: %w", cause)
	}
	return answer{err: e}
}

// begin makes st the current stream, and hands it all that is unsettled.
func (l *link) begin(st *stream) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.closed {
		return false
	}
	l.mu.cur, l.mu.why = st, nil
	l.updateLeast()
	l.wakeWaiters()
	for _, c := range inOrder(l.mu.opens) {
		st.offer(c)
	}
	for _, s := range l.mu.sessions {
		st.attach(s)
	}
	return true
}

// leave takes st out of use, if it still is in use; why says the reason, hint
// where the leader is said to be.
func (l *link) leave(st *stream, why error, hint string) {
	l.mu.Lock()
	l.leaveLocked(st, why, hint)
	l.mu.Unlock()
}

// leaveLocked is leave with link.mu held. Cancelling the stream's context
// closes its connection, on another goroutine (see [stream.hangUp]).
func (l *link) leaveLocked(st *stream, why error, hint string) {
	if checkEndpoint(hint) != nil {
		hint = "" // not an address that anybody could dial
	}
	st.spoken = st.spoken || wire.RemoteOf(why) != nil || errors.Is(why, errDirect) || errors.Is(why, errRotated)
	if l.mu.cur == st {
		l.mu.cur, l.mu.why, l.mu.hint = nil, fmt.Errorf("%s: %w", st.conn.addr, why), hint
		if electing(why) && hint == "" {
			l.mu.refusal, l.mu.refusedAt = l.mu.why, time.Now()
		}
		if errors.Is(why, errSilent) {
			l.mu.silences++
		}
		l.wakeWaiters()
	}
	st.cancel()
}

// failed notes why no server could be reached.
func (l *link) failed(why error) {
	l.mu.Lock()
	l.mu.why = why
	l.mu.Unlock()
}

func (l *link) wakeWaiters() {
	close(l.mu.changed)
	l.mu.changed = make(chan struct{})
}

// stream waits for a stream other than not, which may be nil.
func (l *link) stream(ctx context.Context, not *stream) (*stream, error) {
	for {
		l.mu.Lock()
		cur, changed, closed := l.mu.cur, l.mu.changed, l.mu.closed
		l.mu.Unlock()
		switch {
		case closed:
			return nil, &driver.Error{Kind: driver.Unavailable, Outcome: driver.No, Err: errClosed}
		case cur != nil && cur != not:
			return cur, nil
		}
		select {
		case <-changed:
		case <-l.ctx.Done():
		case <-ctx.Done():
			cause := ctx.Err()
			l.mu.Lock()
			defer l.mu.Unlock()
			return nil, &driver.Error{Kind: driver.Unavailable, Outcome: driver.No, Err: l.unreached(cause)}
		}
	}
}

// unreached is the error of a wait for a server that cause ended. link.mu is
// held.
func (l *link) unreached(cause error) error {
	why := l.mu.why
	if l.leaderless() {
		return fmt.Errorf("a server answered, but the cluster has no leader (%w): %w", cause, l.mu.refusal)
	}
	if why == nil {
		return fmt.Errorf("no answer yet from %s: %w", strings.Join(l.endpoints, ", "), cause)
	}
	return fmt.Errorf("no server can be reached (%w): %w", cause, why)
}

// leaderless reports whether a server has just said that it knows no leader, and none
// has served since. link.mu is held.
func (l *link) leaderless() bool {
	return l.mu.refusal != nil && time.Since(l.mu.refusedAt) < maxSilence && (l.mu.cur == nil || !l.mu.cur.useful)
}

// lose marks s as lost for ever and settles its calls. link.mu is held.
func (l *link) lose(s *session, err *driver.Error) {
	if s.lost == nil {
		s.lost = err
		close(s.gone)
	}
	delete(l.mu.sessions, s.id)
	for c := range s.calls {
		c.settle(answer{err: s.lost})
	}
}

// depend registers s: streams attach to it, and are left soon enough for its
// lease. link.mu is held.
func (l *link) depend(s *session) {
	l.mu.sessions[s.id] = s
	if l.mu.least == 0 || s.ttl < l.mu.least {
		l.mu.least = s.ttl
		if st := l.mu.cur; st != nil && st.watching {
			st.watch.Reset(min(l.silence(), successorDelay)) // it was set for a longer lease
		}
	}
}

// updateLeast finds the shortest TTL again, so that a session that has ended no
// longer sets the limits of the others. link.mu is held.
func (l *link) updateLeast() {
	l.mu.least = 0
	for _, s := range l.mu.sessions {
		if !s.quit && (l.mu.least == 0 || s.ttl < l.mu.least) {
			l.mu.least = s.ttl
		}
	}
}

// silence is how long a stream may owe an answer without bringing anything
// before it is left for another one. It grows while that does not help, so that a
// slow service is not drowned in reconnects, but exceeds a quarter of the shortest
// TTL only once that lease is used up. link.mu is held.
func (l *link) silence() time.Duration {
	limit := maxSilence
	if l.mu.silences == 0 {
		limit = firstSilence
	}
	if l.mu.least == 0 {
		return limit
	}
	doublings := min(max(l.mu.silences+1-silencesPerLease, 0), 4)
	return min(max(l.mu.least/4, minSilence)<<doublings, limit)
}

// attemptTimeout is how long one server is awaited before the next one is tried
// too, while the leases still hold.
func (l *link) attemptTimeout(candidates int) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	limit := maxAttempt / 4
	if candidates == 1 {
		limit = maxAttempt
	}
	if l.mu.least == 0 {
		return limit
	}
	return min(max(l.mu.least/8, minAttempt), limit)
}

// Bounds of the waits for a line. They follow from the shortest TTL.
const (
	minSilence   = 400 * time.Millisecond
	firstSilence = 3 * time.Second
	maxSilence   = 5 * time.Second
	minAttempt   = 300 * time.Millisecond
	maxAttempt   = 2 * time.Second
)

// silencesPerLease is how many silent streams a lease has time for.
const silencesPerLease = 3

func inOrder(calls map[*call]struct{}) []*call {
	list := make([]*call, 0, len(calls))
	for c := range calls {
		list = append(list, c)
	}
	slices.SortFunc(list, func(a, b *call) int {
		if a.seq < b.seq {
			return -1
		}
		return 1
	})
	return list
}
