package locker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/driver"
	"holdfast/fence"
	"holdfast/internal/client/ctxerr"
	"holdfast/internal/client/watchdog"
)

// Client opens sessions on a driver, one at a time, and hands requests to the
// newest. It refers to no locker and no grant.
type Client struct {
	d            driver.Driver
	o            Config
	defaultClock bool

	sessionsOpened, keepalives, failures, losses atomic.Uint64

	mu struct {
		sync.Mutex // a session's mu may be held when it is taken, never the reverse
		current    *session
		opening    *opening
		sessions   map[*session]struct{} // not finished
		closed     bool
	}
	closing   sync.Once
	closeDone chan struct{}
	closeErr  error
}

// Config configures a [Client]. The caller validates it. See holdfast.Options for the
// meaning of the fields.
type Config struct {
	watchdog.Settings // with defaults filled in
	OpenTimeout       time.Duration
	Label, Host       string
	Errors            Errors

	// Optional:
	Clock       func() time.Duration
	Logger      *slog.Logger
	OnKeepalive func(KeepaliveInfo)
}

// KeepaliveInfo is the result of one keepalive. It converts to holdfast.PulseInfo.
type KeepaliveInfo struct {
	Err        error
	Took, Left time.Duration
	Failures   int
	Locks      []string
}

// New returns a client that owns d. It sends nothing until the first acquire.
func New(d driver.Driver, cfg Config) *Client {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	c := &Client{d: d, o: cfg, closeDone: make(chan struct{})}
	if cfg.Clock == nil {
		c.o.Clock, c.defaultClock = sinceBoot, true
	}
	c.mu.sessions = make(map[*session]struct{})
	return c
}

// Stats holds a client's cumulative counters. It converts to holdfast.Stats.
type Stats struct{ Sessions, Keepalives, KeepaliveFailures, Losses uint64 }

// Stats returns the client's counters.
func (c *Client) Stats() Stats {
	return Stats{
		Sessions: c.sessionsOpened.Load(), Keepalives: c.keepalives.Load(),
		KeepaliveFailures: c.failures.Load(), Losses: c.losses.Load(),
	}
}

// Request describes one acquire. See the options of package holdfast.
type Request struct {
	Lock       string
	Try        bool // fail instead of waiting
	Fenced     bool // require a valid token; otherwise the token is discarded
	UntilClose bool
	Gates      []Gate
	Liveness   *Liveness
	Extension  driver.Extension
	Queued     chan<- struct{}
}

// Op returns the name of the operation, for errors.
func (r *Request) Op() string {
	if r.Try {
		return "try"
	}
	return "acquire"
}

// Acquire returns a held lock whose gates are armed. After an error nothing stays held,
// although the cancellation or release may finish in the background.
func (c *Client) Acquire(ctx context.Context, req Request) (*Handle, error) {
	h, err := c.acquire(ctx, &req)
	if err != nil {
		return nil, err
	}
	if !req.Fenced {
		h.token = fence.Token{}
	} else if err := checkToken(h); err != nil {
		_ = h.Release(ctx, false) // if not confirmed, it goes on in the background
		return nil, c.o.Errors.CallFailed(req.Op(), req.Lock, nil, err)
	}
	if err := h.prepare(ctx, &req); err != nil {
		return nil, err
	}
	return h, nil
}

// acquire returns a handle, or an error with nothing held.
func (c *Client) acquire(ctx context.Context, req *Request) (*Handle, error) {
	op, name := req.Op(), req.Lock
	for anew := 0; ; {
		if ctx.Err() != nil {
			return nil, c.o.Errors.CallFailed(op, name, nil, endOf(ctx))
		}
		s, err := c.session(ctx)
		switch {
		case errors.Is(err, ErrLockerClosed):
			return nil, c.o.Errors.CallFailed(op, name, ErrLockerClosed, nil)
		case err != nil && ctx.Err() != nil:
			kind, err := interrupted(ctx, err)
			return nil, c.o.Errors.CallFailed(op, name, kind, err)
		case err != nil:
			return nil, c.o.Errors.CallFailed(op, name, cmp.Or(kindOf(err), ErrUnavailable), err)
		}
		w, err := s.begin(ctx, req)
		switch {
		case errors.Is(err, errSessionOver):
			continue // it has left c.mu.current
		case err != nil:
			return nil, c.o.Errors.CallFailed(op, name, ErrLimit, err)
		}
		h, err := s.await(ctx, w)
		if err == nil {
			return h, nil
		}
		if w.anew && anew < mostAnew {
			c.beforeAnew(ctx, anew)
			anew++
			continue
		}
		return nil, c.o.Errors.CallFailed(op, name, w.kind, err)
	}
}

// opening is one search for a session, shared by all that need it.
type opening struct {
	done    chan struct{}
	s       *session
	err     error
	last    error // why the last attempt failed; guarded by Client.mu
	waiting int   // guarded by Client.mu
	cancel  context.CancelFunc
}

// session returns the current session, or opens one. If ctx ends first, the error
// says why no session was open by then.
func (c *Client) session(ctx context.Context) (*session, error) {
	c.mu.Lock()
	if c.mu.closed {
		c.mu.Unlock()
		return nil, ErrLockerClosed
	}
	if s := c.mu.current; s != nil {
		c.mu.Unlock()
		return s, nil
	}
	if c.mu.opening == nil {
		c.mu.opening = c.startOpening()
	}
	op := c.mu.opening
	op.waiting++
	c.mu.Unlock()

	select {
	case <-op.done:
		return op.s, op.err
	case <-ctx.Done():
	}
	c.mu.Lock()
	op.waiting--
	abandoned, last := op.waiting == 0, op.last
	if abandoned {
		op.cancel()
		if c.mu.opening == op {
			c.mu.opening = nil
		}
	}
	c.mu.Unlock()
	if abandoned && last == nil && ctx.Err() == context.DeadlineExceeded {
		// An engine that retries by itself reports its failure when it is cancelled.
		select {
		case <-op.done:
			last = op.last
		case <-time.After(50 * time.Millisecond):
		}
	}
	return nil, cmp.Or(last, errNoAnswer)
}

// startOpening is called with c.mu held.
func (c *Client) startOpening() *opening {
	ctx, cancel := context.WithTimeout(context.Background(), c.o.OpenTimeout)
	op := &opening{done: make(chan struct{}), cancel: cancel}
	go func() {
		defer close(op.done)
		defer cancel()
		s, err := c.open(ctx, op)
		c.mu.Lock()
		mine := c.mu.opening == op
		if mine {
			c.mu.opening = nil
		}
		keep := err == nil && mine && !c.mu.closed
		if keep {
			c.mu.current = s
		}
		if s != nil {
			c.mu.sessions[s] = struct{}{}
		}
		closed := c.mu.closed
		c.mu.Unlock()
		switch {
		case s != nil && !keep:
			s.close()
			err = ErrLockerClosed
		case err != nil && closed:
			err = ErrLockerClosed
		}
		if s != nil {
			s.tick() // sets the timer that retires it if nobody comes
		}
		op.s, op.err = s, err
	}()
	return op
}

// open asks until a session is open, the time is up, or asking is no use.
func (c *Client) open(ctx context.Context, op *opening) (*session, error) {
	req := driver.OpenRequest{TTL: c.o.TTL, Label: c.o.Label, Host: c.o.Host}
	pause := min(c.o.Interval/4, 100*time.Millisecond)
	for {
		s, err := c.tryOpen(ctx, req)
		if err == nil {
			c.sessionsOpened.Add(1)
			return s, nil
		}
		switch driver.KindOf(err) {
		case driver.Invalid, driver.Unsupported, driver.Denied, driver.Limit:
			return nil, err
		}
		c.o.Logger.Debug("failed to open a session", "error", err)
		c.mu.Lock()
		if op.last == nil || ctx.Err() == nil { // an attempt that was cut short says less
			op.last = ctxerr.Hide(err)
		}
		c.mu.Unlock()
		select {
		case <-ctx.Done():
			return nil, op.last
		case <-time.After(pause/2 + rand.N(pause/2+1)):
			pause = min(2*pause, time.Second)
		}
	}
}

func (c *Client) tryOpen(ctx context.Context, req driver.OpenRequest) (*session, error) {
	lease := c.o.TTL - c.o.Margin
	ctx, cancel := context.WithTimeout(ctx, lease)
	defer cancel()
	sent := c.o.Clock() // before the call leaves (B10)
	ds, err := c.d.Open(ctx, req)
	switch {
	case err == nil && ds == nil:
		return nil, &driver.Error{Kind: driver.Internal, Msg: "engine returned a nil session"}
	case err != nil && driver.KindOf(err) == driver.Internal && ctx.Err() != nil:
		return nil, &driver.Error{Kind: driver.Unavailable, Msg: "no answer in time", Err: err}
	case err != nil:
		return nil, err
	}
	s := newSession(c, ds, sent)
	if c.o.Clock() >= sent+lease {
		s.close()
		return nil, &driver.Error{Kind: driver.Unavailable, Msg: fmt.Sprintf("opening the session took longer than its lease of %v", lease)}
	}
	return s, nil
}

// leave makes the next acquire open a new session, if s is still the current.
func (c *Client) leave(s *session) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.current == s {
		c.mu.current = nil
	}
}

// forget is called when a session wants nothing any more.
func (c *Client) forget(s *session) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.current == s {
		c.mu.current = nil
	}
	delete(c.mu.sessions, s)
}

// Close ends all sessions and closes the driver. It returns in bounded time, and later
// calls return the same result.
func (c *Client) Close() error {
	c.closing.Do(func() {
		defer close(c.closeDone)
		c.mu.Lock()
		c.mu.closed = true
		op := c.mu.opening
		c.mu.Unlock()
		bound := time.NewTimer(c.releaseBound())
		defer bound.Stop()
		if op != nil {
			op.cancel()
			select {
			case <-op.done:
			case <-bound.C:
				bound.Reset(0)
			}
		}
		c.mu.Lock()
		sessions := slices.Collect(maps.Keys(c.mu.sessions))
		c.mu.Unlock()
		for _, s := range sessions {
			s.close()
		}
		for _, s := range sessions {
			select {
			case <-s.finished:
				continue
			case <-bound.C:
				bound.Reset(0) // the others are not waited for either
			}
			if err := s.kill(); err != nil {
				c.closeErr = c.o.Errors.CallFailed("close", "", ErrReleasePending, err)
			}
		}
		if err := c.d.Close(); err != nil {
			c.closeErr = errors.Join(c.closeErr, c.o.Errors.CallFailed("close", "", nil, err))
		}
	})
	<-c.closeDone
	return c.closeErr
}

// mostRelease is how long Release and Close wait for the service at most: a
// long lease makes for long calls, and nobody waits minutes to let go.
const mostRelease = 10 * time.Second

// releaseBound is how long Release and Close wait for the service.
func (c *Client) releaseBound() time.Duration {
	return min(max(2*c.o.CallTimeout, time.Second), mostRelease)
}
