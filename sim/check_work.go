package sim

import (
	"holdfast/server/core"
	"holdfast/server/replica"
)

// The properties of what one entry, one call and one disk may bear.
const (
	TooMuch     Property = "the work of one entry is bounded (D8)"
	PassedTwice Property = "a call is passed on once (C5)"
	NoRoomLeft  Property = "a follower without disk space writes no entries (D3)"
)

// bounded checks that an entry ends no more than its bound. One session may have
// more than that, and what it asked for in the same entry was not known yet.
func (a *audit) bounded(e replica.Applied) {
	asked, sum, most := 0, 0, 0
	ended := map[core.SessionID]int{}
	for _, c := range e.Entry.Commands {
		if _, ok := c.(core.Acquire); ok {
			asked++
		}
	}
	for _, ev := range e.Did.Events {
		if ev.Kind != core.EventReleased && ev.Kind != core.EventLeft || !a.entry.ended[ev.Session] || ev.Cause == core.CauseEpoch {
			continue
		}
		ended[ev.Session]++
		sum, most = sum+1, max(most, ended[ev.Session])
	}
	if limit := a.j.w.EntryEnds + asked; sum-most > limit {
		a.j.object(TooMuch, "entry %d ends %d grants and waits of %d sessions; the limit is %d", e.Entry.Index, sum, len(ended), limit)
	}
}

// passes checks that a call which a member passes on comes from its client.
func (j *judge) passes(s *server, m message) {
	j.meet(PassedOn)
	if m.passed {
		j.object(PassedTwice, "%s forwarded a request that %s had already forwarded", s.name, m.from.name)
	}
}

// grows counts the batches of entries that a follower hands to its disk after
// that has said that there is no room for them, and objects to the fifth: those
// that were under way, or that it wrote while it led, are none of its making.
func (j *judge) grows(d *disk, job job) {
	x := j.stateOf(d.s)
	if x.refused == 0 || job.Submitted <= x.refused || d.s.m.Role().Elected {
		return
	}
	if x.wrote++; x.wrote == 5 {
		j.object(NoRoomLeft, "%s still writes entries %v after its disk became full", d.s.name, d.s.time()-x.refused)
	}
}
