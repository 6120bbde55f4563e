package locker

import (
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/internal/client/inflight"
	"holdfast/internal/client/watchdog"
	"holdfast/internal/driver"
)

// session runs one watchdog machine. It makes the calls that the machine asks for and
// ticks it with a single timer. Between calls it has no goroutine.
type session struct {
	c          *Client
	ds         driver.Session
	async      driver.AsyncSession // ds, if it implements that
	beat       *driver.Beat        // of async, or nil
	finished   chan struct{}       // closed when the session has ended and has no calls left
	hasDropped atomic.Bool         // some handle's dropped flag is set

	mu struct {
		sync.Mutex
		machine *watchdog.Machine
		calls   inflight.Table[*engineCall] // by call ID
		waiters []*waiter                   // by lane; nil where there is none
		handles []*Handle                   // by slot; likewise
		closed  bool                        // by the owner
		killed  bool

		refusesRequests bool // the client is closed, and keeps the session for its running work

		at      watchdog.Instant // the session's time, which never decreases
		reading watchdog.Instant // the reading of the clock at that time

		timer
		releaseWaits

		// A record is reused only if the engine answered its first attempt in the ordinary
		// way, so that no later answer can refer to it.
		spareCalls   inflight.Spares[engineCall]
		spareWaiters inflight.Spares[waiter]

		watched   int                   // grants whose cleanup was registered at once since the last tick
		unwatched inflight.List[Handle] // grants whose cleanup is yet to be registered

		missed missedGrants

		keepaliveErr error // of the last keepalive
		endErr       error // of the last attempt to end the session

		pendingLogs []func()
		logging     bool // a goroutine is writing logs
	}
}

func newSession(c *Client, ds driver.Session, sent watchdog.Instant) *session {
	s := &session{c: c, ds: ds, finished: make(chan struct{})}
	if s.async, _ = ds.(driver.AsyncSession); s.async != nil {
		s.beat = s.async.Beat()
	}
	s.mu.machine = watchdog.New(c.cfg.Settings, sent)
	s.mu.at, s.mu.reading = sent, sent
	if p, ok := ds.(driver.Prompter); ok {
		p.OnNewLeader(func() { s.input((*watchdog.Machine).Hurry) })
	}
	return s
}

// now advances the session's time. s.mu is held. If the clock was set back, time continues
// from the new reading, which loses at most maxTickInterval. Waiting for the clock to
// catch up would extend the lease by the size of the step.
func (s *session) now() watchdog.Moment {
	read := s.c.cfg.Clock()
	s.mu.at += max(read-s.mu.reading, 0)
	s.mu.reading = read
	return watchdog.Moment{At: s.mu.at, Jitter: uint16(rand.Uint32())}
}

// input gives the machine one input and performs the resulting actions.
func (s *session) input(in func(*watchdog.Machine, watchdog.Moment) []watchdog.Action) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.perform(in(s.mu.machine, s.now()), nil)
}

func (s *session) close() {
	s.input(func(m *watchdog.Machine, now watchdog.Moment) []watchdog.Action {
		s.mu.closed = true
		return m.Close(now)
	})
}

// checkExpiry ends the session if the clock shows that its lease has expired, without
// waiting for the timer or the service. It returns the current time. s.mu is held.
func (s *session) checkExpiry() watchdog.Instant {
	now := s.now()
	if _, over := s.mu.machine.Over(); !over && now.At >= s.mu.machine.Deadline() {
		s.perform(s.mu.machine.Tick(now), nil)
	}
	s.tickMissed(now)
	return now.At
}

// remaining returns the time left on the lease. s.mu is held.
func (s *session) remaining() time.Duration {
	now := s.checkExpiry()
	if _, over := s.mu.machine.Over(); over {
		return 0
	}
	return max(s.mu.machine.Deadline()-now, 0)
}

// perform carries out the machine's actions. s.mu is held. o is the outcome of the call
// that caused them, or nil.
func (s *session) perform(acts []watchdog.Action, o *outcome) {
	for i := range acts {
		switch a := &acts[i]; a.Kind {
		case watchdog.Send:
			s.start(a)
		case watchdog.Abort:
			if c, ok := s.mu.calls.Get(uint64(a.Call)); ok {
				c.abort()
			}
		case watchdog.Granted:
			s.checkMissedGrant(a.Grant)
			s.grant(a, &o.grant)
		case watchdog.Declined:
			s.failWaiter(a.Request, kindOf(o.err), o.err)
		case watchdog.GaveUp:
			s.giveUp(a.Request)
		case watchdog.Settled:
			s.settled(a.Request)
		case watchdog.GrantLost:
			s.mu.handles[a.Slot].lose(a, s.lossError(a.Cause))
		case watchdog.GrantContended:
			s.mu.handles[a.Slot].contend()
		case watchdog.GrantReleased:
			s.mu.handles[a.Slot].confirm()
			s.mu.handles[a.Slot] = nil
		case watchdog.SessionOver:
			s.failAllWaiters(a.Cause)
			for _, h := range s.mu.handles {
				h.endDelivery()
			}
		case watchdog.Finished:
			close(s.finished)
			s.endWaits()
			s.c.remove(s)
			s.c.resumeClose()
		}
	}
	s.mu.machine.Recycle(acts)
	s.schedule()
	s.flushLogs()
}

// setAt stores a record at an index, and lengthens the slice if necessary.
func setAt[T any](records *[]*T, i int, record *T) {
	for len(*records) <= i {
		*records = append(*records, nil)
	}
	(*records)[i] = record
}

// warn queues a warning for flushLogs. s.mu is held. Logging is asynchronous, because a
// blocked logger must not delay the news that a grant is lost.
func (s *session) warn(msg string, args ...any) {
	if s.c.cfg.Logger.Handler() != slog.DiscardHandler {
		s.mu.pendingLogs = append(s.mu.pendingLogs, func() { s.c.cfg.Logger.Warn(msg, args...) })
	}
}

// flushLogs writes the queued warnings in order, on another goroutine. s.mu is held.
func (s *session) flushLogs() {
	if len(s.mu.pendingLogs) == 0 || s.mu.logging {
		return
	}
	lines := s.mu.pendingLogs
	s.mu.pendingLogs, s.mu.logging = nil, true
	go func() {
		for _, line := range lines {
			line()
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.mu.logging = false
		s.flushLogs()
	}()
}

// lossError returns the last error from the service, if it explains the loss.
func (s *session) lossError(cause watchdog.Cause) error {
	if cause == watchdog.Unreachable {
		return s.mu.keepaliveErr
	}
	return nil
}

// kill aborts all calls before the driver is closed. It returns why the service did not
// confirm the end of the session, or nil if the session has finished.
func (s *session) kill() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.machine.Finished() {
		return nil
	}
	s.mu.killed = true
	for _, c := range s.mu.calls.Values() {
		c.abort()
	}
	s.schedule()
	if s.mu.endErr != nil {
		return s.mu.endErr
	}
	return driver.Because(driver.NoAnswer, errors.New("no answer"))
}
