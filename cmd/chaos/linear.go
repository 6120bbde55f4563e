package main

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// The service tells its watcher the beginnings and the ends of all grants of a
// lock in one order. The history of a lock is linearizable if its clients saw
// what they would have seen of a lock that does just that, in that order, each
// beginning between the call and its answer, and each end between the moment at
// which its client was entitled to it no more and the first sign of the end.
//
// To be given the order spares the search from trying others: what is left to
// find is where the reads belong, so that histories of any length are decided.

// operations are those on one lock; instants have no error: the clients and the
// watcher share a clock. The input of a turn is its place in the story, that of
// a read is the read.
func (e *evidence) operations(s *story, j *judge) []porcupine.Operation {
	var ops []porcupine.Operation
	add := func(in any, from, to int64) { // each on a line of its own: they overlap
		ops = append(ops, porcupine.Operation{ClientId: len(ops), Input: in, Call: from, Return: to})
	}
	byGrant := map[uint64]*hold{}
	for i, t := range s.turns {
		from, to := int64(0), t.at
		if t.kind == eventGranted {
			if o := e.history.byOp[t.op]; o != nil {
				byGrant[t.grant] = o
				from = o.asked
				if o.granted != 0 && e.grantOf[o] == t.grant {
					to = min(to, o.granted)
				}
			}
		} else if o := byGrant[t.grant]; o != nil {
			from, to = e.end(o, t)
		}
		if from > to {
			j.object("event timing", "%s: grant %d was seen as %s %.1f ms too early", s.lock, t.grant, t.kind, float64(from-to)/1e6)
			from = to
		}
		add(i, from, to)
	}
	for _, g := range e.history.reads {
		if g.lock == s.lock && g.ended != 0 {
			add(g, g.began, g.ended)
		}
	}
	return ops
}

// end is when a grant may have ended: from when its client was entitled to it no
// more until the first sign of its end. Of a grant that its client was never
// told of, any moment from the call on will do.
func (e *evidence) end(o *hold, t turn) (from, to int64) {
	from, to = o.asked, t.at
	if o.granted != 0 && e.grantOf[o] == t.grant {
		_, until := e.entitled(o)
		from = max(from, until)
		if o.result == resultDone {
			to = min(to, o.released)
		}
	}
	for _, v := range e.history.byGrant[grantID{t.lock, t.grant}] {
		if v.now && v.done != 0 {
			to = min(to, v.done)
		}
	}
	return from, to
}

// model is the lock that takes the turns of a story, one after the other. Its
// state is how many it has taken.
func (s *story) model() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return 0 },
		Step: func(state, input, _ any) (bool, any) {
			taken := state.(int)
			if i, isTurn := input.(int); isTurn {
				return i == taken, taken + 1
			}
			var holders []uint64
			if taken > 0 {
				holders = s.turns[taken-1].holders
			}
			return slices.Equal(holders, input.(*read).holders), taken
		},
	}
}

// linearizable checks each lock, for so long at most.
func (e *evidence) linearizable(j *judge, patience time.Duration) (decided int) {
	if e.events == nil {
		j.undecided = append(j.undecided, "linearizability: the watcher missed some events")
		return 0
	}
	stories := e.stories(j)
	for _, g := range e.history.reads {
		if stories[g.lock] == nil {
			stories[g.lock] = &story{lock: g.lock} // that nobody ever held
		}
	}
	for _, lock := range slices.Sorted(maps.Keys(stories)) {
		s := stories[lock]
		ops := e.operations(s, j)
		switch porcupine.CheckOperationsTimeout(s.model(), ops, patience) {
		case porcupine.Ok:
			decided++
		case porcupine.Illegal:
			decided++
			j.object("linearizable", "%s: its %d operations are not linearizable", lock, len(ops))
		default:
			j.undecided = append(j.undecided, fmt.Sprintf("%s: %d operations, not decided in %v", lock, len(ops), patience))
		}
	}
	return decided
}
