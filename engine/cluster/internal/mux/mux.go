// Package mux carries all of a client's sessions over one stream to the Holdfast
// service. It batches requests and keepalives, detects a silent server, and after a
// reconnect attaches the sessions again and resends what is unanswered.
//
// A [Mux] has at most one current [Stream]. A stream that was left never becomes current
// again, and responses that still arrive on it are ignored. Sessions and calls belong to
// the Mux, and outlive streams.
//
// # Outcomes
//
// A call that ends without a response has outcome [driver.No] only if its request was
// never handed to a stream. Otherwise the outcome is [driver.Unknown].
//
// # Locking
//
// One mutex, Mux.mu, guards the Mux with its streams, sessions and calls. A locker
// starts calls with its own lock held, and a grant's context takes that lock. So neither
// a caller's context nor a receiver is used while Mux.mu is held, and nor is the logger,
// which may block.
package mux

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"holdfast"
	"holdfast/engine/cluster/internal/dial"
	"holdfast/internal/client/ctxerr"
	"holdfast/internal/client/inflight"
	"holdfast/internal/driver"
	"holdfast/internal/wire"
)

// Config configures a [Mux]. Only the endpoints are required.
type Config struct {
	dial.Config
	Logger *slog.Logger
	// Rotates says that the credentials can change while the client runs.
	Rotates bool
	// DirectInterval is how often a client whose stream is forwarded checks whether it
	// can reach the leader. The default is 30 s.
	DirectInterval time.Duration
}

// A Mux is one client's connection to the service, across reconnects. It is safe for
// concurrent use.
type Mux struct {
	dialer         *dial.Dialer
	log            *slog.Logger
	versionChecked atomic.Bool
	instance       [16]byte // lets the service tell this client from another with the same secrets
	directInterval time.Duration
	rotation       rotation
	awaiting       atomic.Int64  // callers of [Mux.Stream]
	demand         chan struct{} // capacity 1: a caller needs a stream; see [Mux.awaitDemand]
	beat           *driver.Beat

	ctx             context.Context // ends with Close
	stop            context.CancelFunc
	loops           sync.WaitGroup
	onMisconfigured func(error) // called when the settings rule out every server; may be nil

	mu struct {
		sync.Mutex
		closed     bool
		current    *Stream       // nil while there is none
		changed    chan struct{} // closed and replaced when current changes
		lastErr    error         // why there is no current stream, if known
		noLeader   error         // the latest refusal by a server that knew no leader
		noLeaderAt time.Time
		silences   int           // streams left for silence since one last recovered
		minTTL     time.Duration // no session has a shorter TTL; 0 if there is none
		opens      inflight.List[call]
		sessions   map[uint64]*Session // those that a new stream must attach
		grants     grantParser
	}
}

// New returns a Mux that connects once Start or Connect is called.
func New(c Config) *Mux {
	m := &Mux{log: c.Logger, directInterval: c.DirectInterval, beat: driver.NewBeat(), demand: make(chan struct{}, 1)}
	if m.log == nil {
		m.log = slog.New(slog.DiscardHandler)
	}
	if m.directInterval <= 0 {
		m.directInterval = defaultDirectInterval
	}
	m.rotation.enabled = c.Rotates
	m.ctx, m.stop = context.WithCancel(context.Background())
	c.Adopted = func(domain, incarnation string) {
		m.versionChecked.Store(false)
		m.loseSessions()
		go m.log.Warn("the lock service was restored or replaced; continuing with the new one", "domain", domain, "incarnation", incarnation)
	}
	c.MinTTL, c.Patience = m.minTTL, m.patience
	m.dialer = dial.New(m.ctx, c.Config)
	_, _ = rand.Read(m.instance[:]) // never fails
	m.mu.changed = make(chan struct{})
	m.mu.sessions = make(map[uint64]*Session)
	return m
}

// loseSessions ends every session, because the client has moved to a service that does not
// know them and may already have granted their locks again.
func (m *Mux) loseSessions() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.mu.sessions {
		s.lose(&driver.Error{Kind: driver.SessionLost, Outcome: driver.No, Msg: "the lock service was restored or replaced"})
		if s.onAttach != nil {
			go s.onAttach() // the owner learns of the loss from the keepalive that this prompts
		}
	}
}

// Start connects in the background, and reconnects until Close.
func (m *Mux) Start() {
	m.loops.Go(m.connectLoop)
	if m.rotation.enabled {
		m.loops.Go(m.followRotation)
	}
}

// Connect calls Start and waits for the first connection. It fails when ctx ends or
// timeout elapses, or as soon as the client's settings have ruled out every server.
func (m *Mux) Connect(ctx context.Context, timeout time.Duration) error {
	search, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	search, m.onMisconfigured = context.WithCancelCause(search)
	m.Start()
	_, err := m.Stream(search, nil)
	if err == nil {
		return nil
	}
	if cause := context.Cause(search); dial.IsMisconfigured(cause) {
		err = cause
	}
	if ctx.Err() == nil {
		err = ctxerr.Hide(err)
	}
	return &driver.Error{Kind: driver.Unavailable, Outcome: driver.No, Msg: err.Error(), Err: errors.Join(err, holdfast.ErrUnavailable)}
}

// Context returns a context that ends with Close.
func (m *Mux) Context() context.Context { return m.ctx }

// Dialer returns the dialer that opens the connections.
func (m *Mux) Dialer() *dial.Dialer { return m.dialer }

// ErrClosed is the cause of every failure after Close. It matches
// [holdfast.ErrLockerClosed].
var ErrClosed error = closedError{}

type closedError struct{}

func (closedError) Error() string        { return "the client is closed" }
func (closedError) Is(target error) bool { return target == holdfast.ErrLockerClosed }

// NotSent returns the error of a request that no server can have seen.
func NotSent(cause error) *driver.Error {
	return &driver.Error{Kind: driver.Unavailable, Outcome: driver.No, Err: cause}
}

// Close ends the stream and every call, and waits for the goroutines. It does not end
// the sessions at the service.
func (m *Mux) Close() {
	m.stop()
	m.mu.Lock()
	m.mu.closed = true
	for c := range m.mu.opens.All() {
		c.settle(response{err: c.unanswered(ErrClosed)})
	}
	for _, s := range m.mu.sessions {
		for c := range s.calls.All() {
			c.settle(response{err: c.unanswered(ErrClosed)})
		}
	}
	m.mu.Unlock()
	m.loops.Wait()
	m.dialer.Close()
}

// connectLoop finds a server, runs a stream to it until that is left, and starts again.
func (m *Mux) connectLoop() {
	search := m.dialer.NewSearch()
	var past history
	for m.ctx.Err() == nil {
		conn := search.Connect(m.ctx, m.connectFailed)
		if conn == nil {
			return
		}
		st := newStream(m, conn)
		past.apply(st)
		m.log.Debug("connected", "server", conn.Addr)
		report := st.run()
		if m.ctx.Err() != nil {
			return
		}
		m.log.Debug("disconnected from server", "server", conn.Addr, "useful", report.Useful(), "reason", report.Err, "leader", report.Leader)
		past.record(st, report.Err)
		search.Disconnected(m.ctx, conn, report)
		if report.Age > MaxSilence && !errors.Is(report.Err, dial.ErrDirect) && !errors.Is(report.Err, errRotated) {
			m.awaitDemand()
		}
	}
}

// connectFailed notes why no server could be reached, for callers that time out.
func (m *Mux) connectFailed(err error, misconfigured bool) {
	m.mu.Lock()
	m.mu.lastErr = err
	m.mu.Unlock()
	if misconfigured && m.onMisconfigured != nil {
		m.onMisconfigured(err)
	}
}

// activate makes st the current stream, and hands it every session and unsettled call.
func (m *Mux) activate(st *Stream) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.closed {
		return false
	}
	m.mu.lastErr = nil
	select {
	case <-m.demand:
	default:
	}
	m.setCurrent(st)
	m.updateMinTTL()
	for c := range m.mu.opens.All() {
		st.offer(c)
	}
	for _, s := range m.mu.sessions {
		st.attach(s)
	}
	return true
}

// setCurrent requires Mux.mu.
func (m *Mux) setCurrent(st *Stream) {
	m.mu.current = st
	close(m.mu.changed)
	m.mu.changed = make(chan struct{})
}

// leave takes st out of use, if it still is in use. leader is the server to try next,
// or "".
func (m *Mux) leave(st *Stream, why error, leader string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.leaveLocked(st, why, leader)
}

// leaveLocked requires Mux.mu. The connection is released on another goroutine; see
// [Stream.releaseConn].
func (m *Mux) leaveLocked(st *Stream, why error, leader string) {
	if dial.CheckEndpoint(leader) != nil {
		leader = ""
	}
	st.graceful = st.graceful || wire.RemoteOf(why) != nil || errors.Is(why, dial.ErrDirect) || errors.Is(why, errRotated)
	if m.mu.current == st {
		m.setCurrent(nil)
		m.mu.lastErr = fmt.Errorf("%s: %w", st.Conn.Addr, why)
		st.report.Err, st.report.Leader = m.mu.lastErr, leader
		if dial.NotLeader(why) && leader == "" {
			m.mu.noLeader, m.mu.noLeaderAt = m.mu.lastErr, time.Now()
		}
		if errors.Is(why, dial.ErrSilent) {
			m.mu.silences++
		}
	}
	st.cancel()
}

// leaveRefused leaves a stream whose server cannot serve now. It requires Mux.mu.
func (m *Mux) leaveRefused(st *Stream, e *driver.Error, leader string) {
	st.report.Refused = true
	m.leaveLocked(st, e, leader)
}

// leaderOf returns the leader's address that a server's error names, or "".
func leaderOf(e *driver.Error) (addr string) {
	if r := wire.RemoteOf(e); r != nil {
		addr, _ = r.Leader()
	}
	return addr
}

// Stream waits for a current stream other than not, which may be nil.
func (m *Mux) Stream(ctx context.Context, not *Stream) (*Stream, error) {
	m.awaiting.Add(1)
	defer m.awaiting.Add(-1)
	for {
		m.mu.Lock()
		current, changed, closed := m.mu.current, m.mu.changed, m.mu.closed
		if current == nil {
			m.demandStream()
		}
		m.mu.Unlock()
		switch {
		case closed:
			return nil, NotSent(ErrClosed)
		case current != nil && current != not:
			return current, nil
		}
		select {
		case <-changed:
		case <-m.ctx.Done():
		case <-ctx.Done():
			cause := ctx.Err()
			m.mu.Lock()
			defer m.mu.Unlock()
			return nil, NotSent(m.unreachable(cause))
		}
	}
}

// unreachable explains a wait for a server that ended with cause. It requires Mux.mu.
func (m *Mux) unreachable(cause error) error {
	switch {
	case m.leaderless():
		err := fmt.Errorf("a server answered, but the cluster has no leader (%w): %w", cause, m.mu.noLeader)
		return &driver.Obstacle{Reason: driver.NoLeader, Detail: m.mu.noLeader.Error(), Err: err}
	case m.mu.lastErr == nil:
		err := fmt.Errorf("no answer yet from %s: %w", strings.Join(m.dialer.Endpoints, ", "), cause)
		return driver.Because(driver.NoAnswer, err)
	}
	return fmt.Errorf("no server can be reached (%w): %w", cause, m.mu.lastErr)
}

// NoLeader explains a call that ended with cause while the cluster had no leader. It returns
// nil if no server has just said so.
func (m *Mux) NoLeader(cause error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.leaderless() {
		return nil
	}
	return m.unreachable(cause)
}

// leaderless reports whether a server has just said that it knows no leader, and none
// has responded otherwise since. It requires Mux.mu.
func (m *Mux) leaderless() bool {
	return m.mu.noLeader != nil && time.Since(m.mu.noLeaderAt) < MaxSilence && (m.mu.current == nil || !m.mu.current.report.Responded)
}
