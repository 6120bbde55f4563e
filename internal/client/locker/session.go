package locker

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/driver"
	"holdfast/internal/client/asyncdriver"
	"holdfast/internal/client/watchdog"
)

// clockCheck is the longest time between two looks at the clock while a
// session is in use: timers of package time stand still while the machine
// sleeps, and the clock does not.
const clockCheck = time.Second

// session is the shell around one watchdog machine: it makes the calls that
// the machine asks for, and tells it the time by one timer. Between calls it has
// no goroutine.
type session struct {
	c        *Client
	ds       driver.Session
	async    asyncdriver.Session // ds, if it implements that
	finished chan struct{}       // closed when the machine wants nothing any more
	drops    atomic.Bool         // some handle's dropped is set

	mu struct {
		sync.Mutex
		m       *watchdog.Machine
		clock   func() time.Duration
		at      watchdog.Instant // the session's own clock, which never falls
		read    watchdog.Instant // what Config.Clock said at that instant
		timer   *time.Timer      // calls tick at the instant fires, if it is set
		set     bool
		fires   watchdog.Instant
		calls   map[watchdog.CallID]*engineCall
		waiters map[watchdog.Request]*waiter
		handles map[string]*Handle
		timers  []*time.Timer // stopped, for reuse by releases
		killed  bool
		pulses  error    // why the last keepalive failed
		ends    error    // why the last End failed
		lines   []func() // to be logged
		logging bool     // a goroutine writes them
	}
}

// waiter is one call of Acquire that has no final answer.
type waiter struct {
	id        watchdog.Request
	lock      string
	extension driver.Extension
	inQueue   chan<- struct{} // gets a value when it is; may be nil
	values    context.Context // carries the values of the caller's context only
	begun     watchdog.Instant
	try       bool
	queued    atomic.Bool           // the service said that it waits
	failure   atomic.Pointer[error] // the last failed attempt since the service said so

	done    chan struct{} // closed with the answer: one of h and err is set
	settled chan struct{} // made if it is abandoned unsettled; closed when it holds and awaits nothing
	h       *Handle
	kind    error
	err     error
	last    error // why the last attempt failed
	anew    bool  // the session was lost before the request was confirmed in it
}

// stands notes that the service said that w stands in the queue. The engine may
// hold a lock of its own, so nothing is waited for.
func (w *waiter) stands() {
	w.failure.Store(nil)
	if w.queued.Swap(true) || w.inQueue == nil {
		return
	}
	select {
	case w.inQueue <- struct{}{}:
	default:
	}
}

func (w *waiter) settle() {
	if w.settled != nil {
		close(w.settled)
	}
}

func newSession(c *Client, ds driver.Session, sent watchdog.Instant) *session {
	s := &session{c: c, ds: ds, finished: make(chan struct{})}
	s.async, _ = ds.(asyncdriver.Session)
	s.mu.m = watchdog.New(c.o.Settings, sent)
	s.mu.at, s.mu.read = sent, sent
	if s.mu.clock = c.o.Clock; c.defaultClock {
		s.mu.clock = (&coarseClock{source: c.o.Clock}).read
	}
	s.mu.calls = make(map[watchdog.CallID]*engineCall)
	s.mu.waiters = make(map[watchdog.Request]*waiter)
	s.mu.handles = make(map[string]*Handle)
	if p, ok := ds.(driver.Prompter); ok {
		p.OnNewLeader(func() { s.input((*watchdog.Machine).Hurry) })
	}
	return s
}

// now is called with s.mu held. A clock that was set back goes on from there:
// what is lost is the time since the last look, clockCheck at most. If it had
// to catch up first, the lease would be believed in for as long.
func (s *session) now() watchdog.Moment {
	read := s.mu.clock()
	s.mu.at += max(read-s.mu.read, 0)
	s.mu.read = read
	return watchdog.Moment{At: s.mu.at, Jitter: uint16(rand.Uint32())}
}

// input gives the machine one input and does what it says.
func (s *session) input(in func(*watchdog.Machine, watchdog.Moment) []watchdog.Action) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.perform(in(s.mu.m, s.now()), outcome{})
}

func (s *session) close() { s.input((*watchdog.Machine).Close) }

// tick is called by the timer.
func (s *session) tick() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.set = false
	if s.drops.Swap(false) {
		s.abandonDropped()
	}
	s.perform(s.mu.m.Tick(s.now()), outcome{})
}

// recheck asks the clock whether the lease has run out (C22, C36: no timer and
// no answer is needed to know).
func (s *session) recheck() watchdog.Instant {
	now := s.now()
	if _, over := s.mu.m.Over(); !over && now.At >= s.mu.m.Deadline() {
		s.perform(s.mu.m.Tick(now), outcome{})
	}
	return now.At
}

// schedule is called with s.mu held, after every input. A timer that is set
// early enough is left alone, since a tick too early does no harm.
func (s *session) schedule() {
	wake, ok := s.mu.m.Wake()
	if !ok || s.mu.killed {
		if s.mu.timer != nil {
			s.mu.timer.Stop()
		}
		s.mu.set = false
		return
	}
	if s.mu.set && s.mu.at < s.mu.fires && s.mu.fires <= wake {
		return
	}
	d := min(max(wake-s.mu.at, 0), clockCheck)
	s.mu.set, s.mu.fires = true, s.mu.at+d
	if s.mu.timer == nil {
		s.mu.timer = time.AfterFunc(d, s.tick)
	} else {
		s.mu.timer.Reset(d)
	}
}

// perform does what the machine said, with s.mu held. o is what the call that
// was just settled brought, if one was.
func (s *session) perform(acts []watchdog.Action, o outcome) {
	for _, a := range acts {
		switch a.Kind {
		case watchdog.Send:
			s.start(a)
		case watchdog.Abort:
			if c := s.mu.calls[a.Call]; c != nil {
				c.abort()
			}
		case watchdog.Granted:
			s.grant(a.Request, o.grant)
		case watchdog.Declined:
			s.answer(a.Request, kindOf(o.err), o.err)
		case watchdog.GaveUp:
			s.giveUp(a.Request)
		case watchdog.Settled:
			s.settled(a.Request)
		case watchdog.GrantLost:
			s.mu.handles[a.Grant].lose(a, s.lossError(a.Cause))
		case watchdog.GrantContended:
			s.mu.handles[a.Grant].contend()
		case watchdog.GrantReleased:
			s.mu.handles[a.Grant].confirm()
		case watchdog.SessionOver:
			s.overNow(a.Cause)
		case watchdog.Finished:
			close(s.finished)
			for _, h := range s.mu.handles {
				h.wakeReleases()
			}
			s.c.forget(s)
		}
	}
	s.mu.m.Recycle(acts)
	s.schedule()
	s.log()
}

// say logs a warning soon; s.mu is held. It does not wait for it: a log that
// is stuck must keep nobody from learning that a grant is lost.
func (s *session) say(msg string, args ...any) {
	if s.c.o.Logger.Handler() != slog.DiscardHandler {
		s.mu.lines = append(s.mu.lines, func() { s.c.o.Logger.Warn(msg, args...) })
	}
}

// log writes the lines that were said, in order.
func (s *session) log() {
	if len(s.mu.lines) == 0 || s.mu.logging {
		return
	}
	lines := s.mu.lines
	s.mu.lines, s.mu.logging = nil, true
	go func() {
		for _, line := range lines {
			line()
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.mu.logging = false
		s.log()
	}()
}

// lossError is what the service last said, as far as it explains a loss.
func (s *session) lossError(cause watchdog.Cause) error {
	if cause == watchdog.Unreachable {
		return s.mu.pulses
	}
	return nil
}

// answer gives a waiter its final error.
func (s *session) answer(id watchdog.Request, kind, err error) {
	w := s.mu.waiters[id]
	delete(s.mu.waiters, id)
	if w != nil && w.h == nil && w.err == nil {
		w.kind, w.err = kind, err
		close(w.done)
		w.settle()
	}
}

// giveUp tells the waiter that the service did not answer for a whole TTL.
func (s *session) giveUp(id watchdog.Request) {
	w := s.mu.waiters[id]
	if w == nil || w.err != nil {
		return
	}
	w.kind, w.err = kindOf(w.last), w.last
	if w.kind == nil {
		w.kind = ErrUnavailable
	}
	if w.err == nil {
		w.err = errors.New("no answer")
	}
	close(w.done)
}

func (s *session) settled(id watchdog.Request) {
	if w := s.mu.waiters[id]; w != nil {
		delete(s.mu.waiters, id)
		w.settle()
	}
}

// overNow fails all that wait; the machine has told the grants.
func (s *session) overNow(cause watchdog.Cause) {
	s.c.leave(s)
	for id, w := range s.mu.waiters {
		if w.err != nil || w.h != nil { // given up or abandoned before
			s.settled(id)
			continue
		}
		if cause == watchdog.Closed {
			s.answer(id, ErrLockerClosed, ErrLockerClosed)
			continue
		}
		w.anew = !s.confirmed(w)
		err := s.lossError(cause)
		if driver.KindOf(w.last) == driver.SessionLost {
			err = w.last
		}
		s.answer(id, ErrSessionLost, s.c.o.Errors.WaitLost(cause, err))
	}
}

// begin starts an acquire.
func (s *session) begin(ctx context.Context, req *Request) (*waiter, error) {
	w := &waiter{lock: req.Lock, extension: req.Extension, inQueue: req.Queued, values: context.WithoutCancel(ctx), try: req.Try, done: make(chan struct{})}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	w.begun = now.At
	id, acts, err := s.mu.m.Begin(now, req.Try)
	if err == nil {
		w.id = id
		s.mu.waiters[id] = w
	}
	s.perform(acts, outcome{})
	if errors.Is(err, watchdog.ErrOver) {
		s.c.leave(s)
		err = errSessionOver
	}
	return w, err
}

// await waits for the final answer, or for the end of ctx; then nothing stays
// held by the request, now or soon.
func (s *session) await(ctx context.Context, w *waiter) (*Handle, error) {
	select {
	case <-w.done:
	case <-ctx.Done():
		s.abandon(w)
		if w.h == nil {
			var err error
			w.kind, err = interrupted(ctx, s.obstacle(w, s.awaitSettled(w)))
			return nil, err
		}
	}
	if w.h != nil && ctx.Err() != nil {
		_ = w.h.Release(ctx, false) // if not confirmed, it goes on in the background
		var err error
		w.kind, err = interrupted(ctx, s.obstacle(w, true))
		return nil, err
	}
	return w.h, w.err
}

// obstacle returns what kept an abandoned request from being granted. responsive
// says whether the service confirmed its cancellation.
func (s *session) obstacle(w *waiter, responsive bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if failure := w.failure.Load(); failure != nil {
		return *failure
	}
	if w.queued.Load() && responsive {
		return ErrBusy
	}
	return cmp.Or(s.mu.pulses, w.last, errNoAnswer)
}

// abandon: nobody waits for w any more. It may have been answered just before.
func (s *session) abandon(w *waiter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.waiters[w.id] == w {
		w.settled = make(chan struct{})
	}
	if w.h != nil || w.err != nil {
		return
	}
	w.err = context.Canceled // so that no answer reaches it
	s.perform(s.mu.m.Abandon(s.now(), w.id), outcome{})
}

// awaitSettled gives the service a moment to confirm the cancel, and reports
// whether it did.
func (s *session) awaitSettled(w *waiter) bool {
	if w.settled == nil {
		return true
	}
	bound := time.NewTimer(min(s.c.o.CallTimeout, time.Second))
	defer bound.Stop()
	select {
	case <-w.settled:
	case <-s.finished:
	case <-bound.C:
		return false
	}
	return true
}

// kill ends all calls: the driver is about to be closed. It returns why the
// end of the session was not confirmed.
func (s *session) kill() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.m.Finished() {
		return nil
	}
	s.mu.killed = true
	for _, c := range s.mu.calls {
		c.abort()
	}
	s.schedule()
	if s.mu.ends != nil {
		return s.mu.ends
	}
	return errors.New("no answer")
}
