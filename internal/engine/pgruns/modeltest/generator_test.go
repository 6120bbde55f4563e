//go:build integration

package modeltest

import (
	"math/rand/v2"
	"slices"
	"time"

	"holdfast/internal/state/core"
)

var (
	ttls      = []time.Duration{90 * time.Minute, 90 * time.Minute, 150 * time.Minute}
	maxHolds  = []time.Duration{15 * time.Minute, 75 * time.Minute, 105 * time.Minute, 615 * time.Minute}
	remembers = []time.Duration{90 * time.Minute, 210 * time.Minute, 6030 * time.Minute}
)

// frequencies says how often each action is tried, before a history's own bias.
var frequencies = []struct {
	action action
	weight int
}{
	{acquire, 24}, {release, 14}, {confirm, 12}, {passTime, 11}, {repeat, 5}, {cancel, 3}, {cancelEarly, 1}, {refund, 2},
	{keepalive, 2}, {endSession, 2}, {revoke, 4}, {clearKey, 2}, {declare, 2}, {retire, 2}, {dismiss, 2}, {startFailed, 2},
}

// A generator chooses the steps of one history. Each history has its own mix of actions and
// options, because an even mix rarely builds up a long queue or many attempts at one key.
type generator struct {
	*rand.Rand
	history *history
	actions []action     // each as often as its weight
	silent  map[int]bool // the sessions whose keepalives have stopped
	sent    uint64

	locks, keys                            []string
	keyed, retrying, scheduled, holdLimits float64   // shares of the requests
	modes                                  []request // the shared and limit of the requests without a key
	failing                                float64   // the share of the releases
}

// generate runs the history of a seed, up to its first failure.
func generate(db *database, seed uint64) *history {
	h := newHistory(db)
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0)), history: h, silent: map[int]bool{}}
	g.locks, g.keys = locks[:pick(g, 1, 1, 2)], keys[:pick(g, 1, 2, 3, 3)]
	g.keyed, g.scheduled, g.holdLimits = pick(g, 0.2, 0.8, 1, 1), pick(g, 0, 0, 0.5, 0.9), pick(g, 0, 0.3, 0.7)
	g.retrying, g.failing = pick(g, 0.2, 0.5, 0.9), pick(g, 0.3, 0.6, 0.9)
	if g.chance(0.1) { // one key that keeps failing
		g.locks, g.keys, g.keyed, g.retrying, g.failing = locks[:1], keys[:1], 1, 1, 1
	}
	g.modes = []request{{}}
	if (seed-1)%defaultHistories >= exclusiveHistories {
		plain, reader, two, three := request{}, request{shared: true}, request{limit: 2}, request{limit: 3}
		g.modes = pick(g, []request{reader, reader, plain}, []request{three}, []request{two, two, two, three, reader, plain},
			[]request{two, three})
		g.locks, g.keyed = locks[:1], pick(g, 0, 0.15)
	}
	for _, f := range frequencies {
		g.actions = append(g.actions, slices.Repeat([]action{f.action}, f.weight*pick(g, 1, 1, 4))...)
	}
	if g.chance(0.5) {
		h.take(step{action: declare, request: request{lock: locks[0]}, rule: pick(g, core.FailuresPerKey, core.FailuresUntilSuccess)})
	}
	for length := pick(g, 40, 60, 100); len(h.steps) < length && h.failure == ""; {
		holders := g.holders()
		g.next()
		g.actTooLate(holders)
	}
	h.compareLocks(true)
	return h
}

func pick[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

func (g *generator) chance(p float64) bool { return g.Float64() < p }

func (g *generator) next() {
	h := g.history
	live := slices.DeleteFunc(slices.Clone(h.clients.sessions), func(s int) bool { return !h.server.alive(s) })
	if len(live) < 3 {
		h.take(step{action: openSession, session: len(h.clients.sessions) + 1, ttl: pick(g, ttls...)})
		return
	}
	session := pick(g, live...)
	if g.chance(0.1) {
		session = pick(g, h.clients.sessions...)
	}
	s := step{action: pick(g, g.actions...)}
	switch s.action {
	case passTime:
		g.passTime(live)
		return
	case keepalive, endSession:
		s.session = session
	case acquire, cancelEarly:
		s.request = g.newRequest(session)
	case repeat, cancel, confirm, refund, release, revoke:
		if len(h.clients.calls) == 0 {
			return
		}
		s.request = g.earlierRequest(s.action)
		if s.action == release && g.hesitates(s.id) {
			return
		}
		s.failed, s.atOnce = s.action == release && g.chance(g.failing), s.action == revoke && g.chance(0.3)
	case declare:
		s.lock, s.ifNew = pick(g, g.locks...), g.chance(0.3)
		s.rule = pick(g, core.FailuresByRun, core.FailuresPerKey, core.FailuresUntilSuccess)
	default:
		s.lock, s.remember = pick(g, g.locks...), pick(g, remembers...)
		if s.action != retire && (s.action != dismiss || g.chance(0.6)) {
			s.key = pick(g, g.keys...)
		}
	}
	h.take(s)
	if s.action == cancelEarly {
		h.take(step{action: repeat, request: s.request}) // the request that was overtaken
	}
}

// actTooLate lets some of the former holders go on, before another call has come across their loss.
func (g *generator) actTooLate(former []*call) {
	for _, r := range former {
		if r.phase == granted && !g.history.server.holds(r.id) && g.chance(0.5) {
			g.history.take(step{action: pick(g, confirm, release), request: r.request})
		}
	}
}

func (g *generator) holders() []*call {
	return slices.DeleteFunc(slices.Clone(g.history.clients.calls), func(r *call) bool { return !g.history.server.holds(r.id) })
}

// hesitates makes silent and revoked holders slow to release, so that they often lose their grants.
func (g *generator) hesitates(id requestID) bool {
	holder, held := g.history.server.holder(id)
	return held && (g.silent[id.owner] || holder.Revoked) && g.chance(0.7)
}

// passTime lets an hour pass, after which the sessions renew their leases unless they are silent.
func (g *generator) passTime(live []int) {
	g.history.take(step{action: passTime})
	for _, session := range live {
		if g.chance(0.25) {
			g.silent[session] = !g.silent[session]
		}
		if !g.silent[session] {
			g.history.take(step{action: keepalive, session: session})
		}
	}
}

func (g *generator) newRequest(session int) request {
	g.sent++
	r := request{id: requestID{session, g.Uint32N(2), g.sent}, lock: pick(g, g.locks...), try: g.chance(0.2)}
	if g.chance(g.holdLimits) {
		r.maxHold = pick(g, maxHolds...)
	}
	if g.chance(g.keyed) {
		r.key, r.remember = pick(g, g.keys...), pick(g, remembers...)
		r.retryFailed, r.awaitOutcome, r.willConfirm = g.chance(g.retrying), g.chance(0.4), g.chance(0.7)
		r.schedule = when(g.chance(g.scheduled), runSchedule)
	} else if len(g.modes) > 1 || g.modes[0] != (request{}) {
		mode := pick(g, g.modes...)
		r.shared, r.limit = mode.shared, mode.limit
		r.awaitsLimit = !r.shared && g.chance(0.6)
	}
	return r
}

// earlierRequest prefers the requests on which an action has an effect.
func (g *generator) earlierRequest(a action) request {
	h := g.history
	mayWait := a == repeat || a == cancel
	held := g.holders()
	var open []*call
	for _, r := range h.clients.calls {
		if r.phase == granted || r.phase == waiting && mayWait {
			open = append(open, r)
		}
	}
	switch {
	case len(held) > 0 && g.chance(0.8) && (!mayWait || g.chance(0.4)):
		return pick(g, held...).request
	case len(open) > 0 && g.chance(0.6):
		return pick(g, open...).request
	}
	return pick(g, h.clients.calls...).request
}
