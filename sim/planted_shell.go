package sim

import (
	"strconv"
	"strings"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"holdfast/fence"
	"holdfast/internal/planted"
	"holdfast/server/replica"
)

// The planted bugs of the shell that need more than a line where they are.

// kept is the hard state that a batch leaves on the disk.
func (d *disk) kept(a *replica.Append) *raftpb.HardState {
	if planted.On("D1-vote-not-stored") && len(a.Entries) == 0 && a.Snapshot == nil {
		return &raftpb.HardState{Term: new(d.soft.GetTerm()), Vote: new(d.soft.GetVote()), Commit: new(a.HardState.GetCommit())}
	}
	return a.HardState
}

// cutEarly is a death between the cut of the log and the snapshot for which it
// was cut.
func (d *disk) cutEarly() {
	for _, j := range d.jobs {
		i, have := j.Snapshot.GetMetadata().GetIndex(), d.snap.GetMetadata().GetIndex()
		if j.Snapshot != nil && i > have && i-have <= uint64(len(d.entries)) {
			d.entries, d.jobs = d.entries[i-have:], nil
			return
		}
	}
}

// readAndArm reads, and then raises the mark.
func (h *hold) readAndArm() {
	fail := func() { h.release(true) }
	h.at(writes, func(r *resource) rest { return told(answer{version: r.version}) }, func(read answer) {
		h.at(armings, func(r *resource) rest { return r.arm(h) }, func(a answer) {
			if a.retry {
				fail()
				return
			}
			h.base = read.version
			h.next()
		}, fail)
	}, fail)
}

// readBare takes a bare number for a token: all else is the gate's own.
func (r *resource) readBare(text string) fence.Token {
	number, _, _ := strings.Cut(text, "@")
	n, _ := strconv.ParseUint(number, 10, 64)
	return fence.Token{Domain: r.lock.active, Incarnation: 1, Lock: r.lock.name, Slot: r.slot, Mode: fence.Exclusive, Number: n}
}

// writeLater has checked, and writes after a while.
func (r *resource) writeLater(h *hold, base int) answer {
	r.w.after(between(r.w.net.rng, 0, 20*time.Millisecond), func() {
		if h.token.Mode == fence.Exclusive {
			r.commit(h, base)
		}
	})
	if h.token.Mode == fence.Exclusive {
		return answer{version: r.version + 1}
	}
	return answer{version: r.version}
}
