package workload

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"time"

	"holdfast/fence"
	"holdfast/internal/client/watchdog"
	"holdfast/internal/sim/random"
	"holdfast/internal/sim/spec"
	"holdfast/internal/sim/world"
	"holdfast/internal/state/core"
)

// A Request is one acquire.
type Request struct {
	Session *Session
	ID      watchdog.Request
	Lock    *Lock
	shared  bool
	try     bool
	wait    time.Duration // if not 0, the server ends the wait
	value   []byte        // published with the grant
	AskedAt time.Duration // true time
	Floor   uint64        // the highest grant number that any client had received before
	Done    bool
	occurrence

	hasOtherLimit, awaitsLimit bool
}

// A Grant is a lock that a client's worker holds.
type Grant struct {
	Session *Session
	Lock    *Lock
	id      string
	Number  uint64
	Token   fence.Token
	base    int // the resource's version that it has read
	armed   bool
	writes  int // still to be done
	over    bool

	Key       string // of its run, if it has one
	Doomed    bool   // its work will fail; an observer may set it
	Completed bool   // its work was done without a failure
}

// work acquires a lock after a random delay.
func (c *client) work() {
	if c.w.Scheduled {
		return
	}
	c.After(random.Between(c.rng, 0, c.w.TTL), func() {
		if c.w.Healed {
			return
		}
		if c.current == nil {
			c.open()
			c.work()
			return
		}
		c.current.acquire()
	})
}

func (s *Session) acquire() {
	c := s.Client
	l := c.w.Locks[c.rng.IntN(len(c.w.Locks))]
	q := &Request{Lock: l, try: c.rng.IntN(5) == 0}
	q.shared = l.Shares && c.rng.IntN(2) == 0
	if c.rng.IntN(4) == 0 {
		q.value = []byte(c.Name)
	}
	if l.OtherLimit != 0 {
		q.hasOtherLimit = c.rng.IntN(2) == 0
		q.awaitsLimit = c.rng.IntN(4) > 0
	}
	q.occurrence = c.drawOccurrence(l)
	if c.w.Storm && !q.try && c.rng.IntN(2) == 0 {
		q.wait = random.AnyMagnitude(c.rng, time.Millisecond, 2*c.w.TTL)
	}
	s.begin(q)
}

// begin sends a request.
func (s *Session) begin(q *Request) {
	c := s.Client
	q.Session, q.AskedAt, q.Floor = s, c.w.Now, c.w.highestGrant
	id, actions, err := s.Machine.Begin(s.moment(), q.try)
	if err != nil {
		s.perform(actions, nil) // these may report that the session is over
		c.work()
		return
	}
	q.ID = id
	s.requests[id] = q
	c.w.Hooks.Requested(q)
	c.w.Counts.Acquires++
	s.perform(actions, nil)
	if c.rng.IntN(6) == 0 { // the caller gives up
		patience := random.Pick(c.rng, 2*c.w.TTL, 10*time.Millisecond) // often just while the grant is on its way
		c.After(random.Between(c.rng, 0, patience), func() {
			if !q.Done && !s.Over {
				s.perform(s.Machine.Abandon(s.moment(), id), nil)
				q.end(false)
			}
		})
	}
}

func (q *Request) command(id core.SessionID, act watchdog.Action) core.Acquire {
	l := q.Lock
	limit := l.Limit
	if q.hasOtherLimit {
		limit = l.OtherLimit
	}
	return core.Acquire{
		Session: id, Request: core.Request(act.Request), Lock: l.Name, Shared: q.shared, Try: act.Try, Limit: limit,
		LockDelay: l.Delay, Value: q.value, OncePer: l.OncePer, RetryFailed: l.RetryFailed || q.retryFailed, MaxHold: l.MaxHold,
		OnceFor: q.key, Remember: q.remember, Run: q.terms, AwaitsLimit: q.awaitsLimit,
	}
}

// end finishes the request. Without a grant, the worker starts again.
func (q *Request) end(granted bool) {
	if q.Done {
		return
	}
	q.Done = true
	if !granted {
		q.Session.Client.work()
	}
}

func (s *Session) ended(act watchdog.Action) {
	q := s.requests[act.Request]
	if q == nil {
		return
	}
	if act.Kind != watchdog.GaveUp { // an abandoned request still awaits its outcome
		delete(s.requests, act.Request)
	}
	q.end(false)
}

// granted starts work under a grant. The gate must be armed before the first read.
func (s *Session) granted(act watchdog.Action, a *world.Response) {
	q := s.requests[act.Request]
	delete(s.requests, act.Request)
	g := a.Result.Grant
	h := &Grant{Session: s, Lock: q.Lock, id: act.Grant, Number: g.Number, writes: 1 + s.Client.rng.IntN(4)}
	mode := fence.Exclusive
	if g.Shared {
		mode = fence.Shared
	}
	h.Token = fence.Token{Domain: fence.Domain(a.Domain), Incarnation: fence.Incarnation(g.Incarnation), Lock: g.Lock, Slot: g.Slot, Mode: mode, Number: g.Generation}
	s.Grants[act.Grant] = h
	q.end(true)
	s.Client.Logf("holds %s with grant %d, token %d", h.Lock.Name, h.Number, h.Token.Number)
	s.Client.w.highestGrant = max(s.Client.w.highestGrant, h.Number)
	s.Client.w.Hooks.Granted(h, q)
	if h.beginRun(q.key, a.Result.Unconfirmed) {
		h.arm()
	}
}

// Believes reports whether the client considers the grant held, by its own clock.
func (h *Grant) Believes() bool {
	if h.over || h.Session.Over {
		return false
	}
	st := h.Session.Machine.State(h.Session.Client.Now(), h.id)
	holds := st == watchdog.Held || st == watchdog.Jeopardy
	h.Session.Client.w.Hooks.Believed(h, holds)
	return holds
}

// Resource returns the resource of the grant's slot.
func (h *Grant) Resource() *Resource { return h.Lock.Slots[h.Token.Slot] }

// arm raises the mark of the gate, and reads.
func (h *Grant) arm() {
	h.callResource(world.GateArms, func(r *Resource) effect { return r.arm(h) }, func(a world.Response) {
		if a.Retry { // refused
			h.release(true)
			return
		}
		h.base, h.armed = a.Version, true
		h.next()
	}, h.arm)
}

// callResource runs there at the resource and passes its response to here. If a message is lost,
// it runs unknown, provided that the grant is still held.
func (h *Grant) callResource(what world.Traffic, there func(*Resource) effect, here func(world.Response), unknown func()) {
	c, r := h.Session.Client, h.Resource()
	answered := false
	done := c.guard(func(a world.Response) {
		if !answered && !h.over {
			answered = true
			here(a)
		}
	})
	arrived := false
	c.w.Net.Send(what, &c.Process, &r.Process, func() {
		if arrived { // a connection delivers once
			return
		}
		arrived = true
		r.enter(Access{what: what, Since: c.w.Now, admit: func() func() {
			does := there(r)
			return func() {
				a := does()
				c.w.Net.Send(what+1, &r.Process, &c.Process, func() { done(a) }, nil)
			}
		}})
	}, nil)
	c.After(c.w.TTL/2, func() {
		if !answered && !h.over {
			answered = true
			if h.Believes() {
				unknown()
			} else {
				h.release(true)
			}
		}
	})
}

// next waits, checks the lease, and writes. A pause between the check and the write is invisible
// to the client.
func (h *Grant) next() {
	c := h.Session.Client
	most := c.w.TTL / 4
	if c.w.Healed { // let the queue drain quickly
		h.writes, most = min(h.writes, 1), 2*time.Millisecond
	}
	if h.writes == 0 {
		h.Completed = c.rng.IntN(4) != 0 && !h.Doomed
		h.release(!h.Completed)
		return
	}
	h.writes--
	if c.rng.IntN(5) == 0 {
		h.publish()
	}
	c.After(random.Between(c.rng, time.Millisecond, most), func() {
		if h.over || !h.Believes() {
			return
		}
		if long := takePause(&c.w.writerPauses); long > 0 {
			c.w.PauseFor(spec.StopInStep, &c.Process, long, false)
		}
		c.After(random.Between(c.rng, time.Microsecond, time.Millisecond), func() {
			if h.over {
				return
			}
			base := h.base
			h.callResource(world.GateWrites, func(r *Resource) effect { return r.write(h, base) }, func(a world.Response) {
				if a.Retry {
					h.release(true)
					return
				}
				h.base = a.Version
				h.next()
			}, func() { h.release(true) }) // its write may still land: only a newer token keeps it out
		})
	})
}

// lose handles the loss of a grant.
func (h *Grant) lose(cause watchdog.Cause) {
	if h.over {
		return
	}
	h.Session.Client.Logf("lost %s, grant %d: %v", h.Lock.Name, h.Number, cause)
	h.Session.Client.w.Hooks.Stopped(h)
	h.finish()
	if !h.Session.Over { // acknowledge the revoke
		h.Session.perform(h.Session.Machine.Release(h.Session.moment(), h.id, true), nil)
	}
}

func (h *Grant) release(failed bool) {
	if h.over {
		return
	}
	h.Session.Client.w.Hooks.Stopped(h)
	h.finish()
	if !h.Session.Over {
		h.Session.perform(h.Session.Machine.Release(h.Session.moment(), h.id, failed), nil)
	}
}

func (h *Grant) finish() {
	h.over = true
	delete(h.Session.Grants, h.id)
	h.Session.Client.work()
}

// SortedGrants returns the session's grants, oldest first.
func (s *Session) SortedGrants() []*Grant {
	return slices.SortedFunc(maps.Values(s.Grants), func(a, b *Grant) int { return cmp.Compare(a.Number, b.Number) })
}

// SortedRequests returns the session's unfinished acquires, by lane.
func (s *Session) SortedRequests() []*Request {
	return slices.SortedFunc(maps.Values(s.requests), func(a, b *Request) int { return cmp.Compare(a.ID.Lane, b.ID.Lane) })
}

func grantNumber(grant string) uint64 {
	n, _ := strconv.ParseUint(grant, 10, 64)
	return n
}

// publish puts a value, usually with the holder's token, and retries while the grant is held.
func (h *Grant) publish() {
	c := h.Session.Client
	cmd := core.Put{Lock: h.Lock.Name, Value: []byte(c.Name), Token: h.Token.Number}
	if c.rng.IntN(4) == 0 {
		cmd.Token = 0
	}
	tries := 3
	var ask func()
	ask = func() {
		c.sendOnce(world.Message{Call: world.CallCommand, Cmd: cmd}, func(a world.Response) {
			switch {
			case a.Retry:
				if tries--; tries > 0 && h.Believes() {
					c.After(c.w.TTL/10, ask)
				}
			case a.Result.Status == core.Refused:
				c.w.Reach(spec.ValueRefused)
			}
		})
	}
	ask()
}
