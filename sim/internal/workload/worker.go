package workload

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"time"

	"holdfast/fence"
	"holdfast/internal/client/watchdog"
	"holdfast/internal/planted"
	"holdfast/server/core"
	"holdfast/sim/internal/random"
	"holdfast/sim/internal/spec"
	"holdfast/sim/internal/world"
)

// A want is one acquire of a client.
type Request struct {
	Session *Session
	ID      watchdog.Request
	Lock    *Lock
	shared  bool
	try     bool
	value   []byte        // published with the grant
	AskedAt time.Duration // true time
	Floor   uint64        // the highest number that any client had been told before
	Done    bool
}

// A hold is a grant in the hands of a client's worker.
type Grant struct {
	Session *Session
	Lock    *Lock
	id      string
	Number  uint64
	Token   fence.Token
	base    int // version of the resource that it knows
	armed   bool
	writes  int // still to be done
	over    bool
}

// work begins one piece of work after a pause.
func (c *client) work() {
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

// acquire asks for a lock.
func (s *Session) acquire() {
	c := s.Client
	l := c.w.Locks[c.rng.IntN(len(c.w.Locks))]
	q := &Request{Session: s, Lock: l, AskedAt: c.w.Now, Floor: c.w.highestGrant, try: c.rng.IntN(5) == 0}
	q.shared = l.Shares && c.rng.IntN(2) == 0
	if c.rng.IntN(4) == 0 {
		q.value = []byte(c.Name)
	}
	id, actions, err := s.Machine.Begin(s.moment(), q.try)
	if err != nil {
		s.perform(actions, nil) // it is over, and may say so here first
		c.work()
		return
	}
	q.ID = id
	s.requests[id] = q
	c.w.Hooks.Requested(q)
	c.w.Counts.Acquires++
	s.perform(actions, nil)
	if c.rng.IntN(6) == 0 { // its owner is impatient
		patience := random.Pick(c.rng, 2*c.w.TTL, 10*time.Millisecond) // often just while the grant is on its way
		c.After(random.Between(c.rng, 0, patience), func() {
			if !q.Done && !s.Over {
				s.perform(s.Machine.Abandon(s.moment(), id), nil)
				q.end(false)
			}
		})
	}
}

// command is the acquire as the server gets it.
func (q *Request) command(id core.SessionID, act watchdog.Action) core.Acquire {
	l := q.Lock
	return core.Acquire{
		Session: id, Request: core.Request(act.Request), Lock: l.Name, Shared: q.shared, Try: act.Try, Limit: l.Limit,
		LockDelay: l.Delay, Value: q.value, OncePer: l.OncePer, RetryFailed: l.RetryFailed, MaxHold: l.MaxHold,
	}
}

// end goes on to the next piece of work.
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
	if act.Kind != watchdog.GaveUp { // of one that it gave up, the end is still to come
		delete(s.requests, act.Request)
	}
	q.end(false)
}

// granted begins to work under a grant: arm before you read.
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
	h.arm()
}

// believes reports whether the client's clock says that it holds.
func (h *Grant) Believes() bool {
	if h.over || h.Session.Over {
		return false
	}
	st := h.Session.Machine.State(h.Session.Client.Now(), h.id)
	holds := st == watchdog.Held || st == watchdog.Jeopardy
	h.Session.Client.w.Hooks.Believed(h, holds)
	return holds
}

// resource is what the lock protects, by slot.
func (h *Grant) Resource() *Resource { return h.Lock.Slots[h.Token.Slot] }

// arm raises the mark of the gate, and reads.
func (h *Grant) arm() {
	if planted.On("E3-arm-after-read") {
		h.readAndArm()
		return
	}
	h.callResource(world.GateArms, func(r *Resource) effect { return r.arm(h) }, func(a world.Response) {
		if a.Retry { // refused
			h.release(true)
			return
		}
		h.base, h.armed = a.Version, true
		h.next()
	}, h.arm)
}

// at lets something happen at the resource, and then here. The way there and
// back takes time, or is lost; then the worker does not know what became of it,
// and does what unknown says if it still holds.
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

// next thinks, looks whether it still holds, and writes. Between the look and
// the write lies what no client can see: a pause.
func (h *Grant) next() {
	c := h.Session.Client
	most := c.w.TTL / 4
	if c.w.Healed { // those behind it are to be served soon
		h.writes, most = min(h.writes, 1), 2*time.Millisecond
	}
	if h.writes == 0 {
		h.release(c.rng.IntN(4) == 0)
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

// lose is the end of a hold that its owner did not want.
func (h *Grant) lose(cause watchdog.Cause) {
	if h.over {
		return
	}
	h.Session.Client.Logf("lost %s, grant %d: %v", h.Lock.Name, h.Number, cause)
	h.Session.Client.w.Hooks.Stopped(h)
	h.finish()
	if !h.Session.Over { // taken back: it acknowledges
		h.Session.perform(h.Session.Machine.Release(h.Session.moment(), h.id, true), nil)
	}
}

// release gives the grant back.
func (h *Grant) release(failed bool) {
	if h.over {
		return
	}
	if planted.On("E2-mark-falls") {
		h.Resource().Marks = nil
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

// sortedHolds returns the session's grants, oldest first.
func (s *Session) SortedGrants() []*Grant {
	return slices.SortedFunc(maps.Values(s.Grants), func(a, b *Grant) int { return cmp.Compare(a.Number, b.Number) })
}

// sortedWants returns the session's unfinished acquires, by lane.
func (s *Session) SortedRequests() []*Request {
	return slices.SortedFunc(maps.Values(s.requests), func(a, b *Request) int { return cmp.Compare(a.ID.Lane, b.ID.Lane) })
}

func grantNumber(grant string) uint64 {
	n, _ := strconv.ParseUint(grant, 10, 64)
	return n
}

// publish puts a value under the holder's token, or now and then without one.
// The answer may be lost: then it asks again, as long as it holds.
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
