package contention

import (
	"slices"

	"holdfast/internal/state/core"
)

// graph is a wait-for graph. A lock waits for its holders, and a holder waits for
// the locks that its session has requested. Whatever is left out counts as able to
// proceed, so a work limit can hide a cycle but cannot invent one.
type graph struct {
	state      *core.State
	cutoff     core.Clock // later requests are ignored
	locks      []*lockNode
	byName     map[string]*lockNode
	requests   map[core.SessionID][]core.QueuedRequest
	work       int
	incomplete bool
}

type lockNode struct {
	name    string
	grants  []core.HolderView
	heldBy  map[core.SessionID]bool
	holders []*holderNode // those that wait
	waiters []*holderNode
	pending int // holders that must leave before the queue moves
	walk    int // the walk of eachCycle that visited it
}

type holderNode struct {
	lock    *lockNode
	waits   []*core.WaitView
	pending int // requests that must be granted before it leaves
}

func newGraph(s *core.State, now core.Clock) *graph {
	return &graph{state: s, cutoff: now - core.Clock(minWait), byName: map[string]*lockNode{}, requests: map[core.SessionID][]core.QueuedRequest{}}
}

func (g *graph) exhausted() bool {
	g.incomplete = g.incomplete || g.work > maxWork
	return g.work > maxWork
}

func (g *graph) addLock(head core.QueuedRequest) {
	if g.exhausted() {
		return
	}
	name := head.Lock
	view, _ := g.state.Lock(name, 0)
	if g.work += len(view.Holders); len(view.Holders) < view.HolderCount {
		g.incomplete = true
		return
	}
	l := &lockNode{name: name, grants: view.Holders, heldBy: map[core.SessionID]bool{}}
	// A semaphore needs one free permit. Other locks need all their holders to leave, and so does
	// a head with another limit.
	l.pending = view.HolderCount
	if head.Limit == view.Limit {
		l.pending -= int(view.Limit) - 1
	}
	for _, h := range view.Holders {
		l.heldBy[h.Session] = true
	}
	g.locks, g.byName[name] = append(g.locks, l), l
}

// connect adds the edges.
func (g *graph) connect() {
	for _, l := range g.locks {
		for i := range l.grants {
			waits := g.blockers(&l.grants[i])
			if len(waits) == 0 {
				l.pending--
				continue
			}
			h := &holderNode{l, waits, len(waits)}
			l.holders = append(l.holders, h)
			for _, w := range waits {
				g.byName[w.Lock].waiters = append(g.byName[w.Lock].waiters, h)
			}
		}
	}
}

// blockers returns the requests that may keep a holder from releasing. A request
// from before the grant, or for a lock that the session holds, is taken to be
// another goroutine's.
func (g *graph) blockers(h *core.HolderView) (waits []*core.WaitView) {
	if h.Revoked || h.EndsAt != 0 || g.exhausted() {
		return nil
	}
	requests, loaded := g.requests[h.Session]
	if !loaded {
		requests = g.state.QueuedRequests(h.Session)
		g.requests[h.Session] = requests
	}
	g.work += len(requests)
	for i := range requests {
		w := &requests[i]
		if l := g.byName[w.Lock]; l != nil && !l.heldBy[h.Session] && w.Kind != core.KindCandidate && h.Since <= w.Since && w.Since <= g.cutoff {
			waits = append(waits, &w.WaitView)
		}
	}
	return waits
}

// reduce lets everything proceed that can. Afterwards, each node with pending > 0
// waits for another such node.
func (g *graph) reduce() {
	free := slices.DeleteFunc(slices.Clone(g.locks), func(l *lockNode) bool { return l.pending > 0 })
	for i := 0; i < len(free); i++ {
		for _, h := range free[i].waiters {
			if h.pending--; h.pending > 0 {
				continue
			}
			if h.lock.pending--; h.lock.pending == 0 {
				free = append(free, h.lock)
			}
		}
	}
}

// eachCycle reports cycles that share no lock, by following one edge from each lock.
func (g *graph) eachCycle(fn func([]Step)) {
	for i, l := range g.locks {
		var path []Step
		for l.pending > 0 && l.walk == 0 {
			l.walk = i + 1
			h := l.holders[slices.IndexFunc(l.holders, func(h *holderNode) bool { return h.pending > 0 })]
			w := h.waits[slices.IndexFunc(h.waits, func(w *core.WaitView) bool { return g.byName[w.Lock].pending > 0 })]
			path, l = append(path, Step{l.name, w}), g.byName[w.Lock]
		}
		if l.walk == i+1 {
			fn(path[slices.IndexFunc(path, func(s Step) bool { return s.Holds == l.name }):])
		}
	}
}
