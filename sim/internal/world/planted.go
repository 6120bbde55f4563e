package world

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/planted"
	"holdfast/server/lease"
	"holdfast/server/replica"
)

// leaseWeakening returns the lease machine's part of the planted bug, if any.
func leaseWeakening() (w lease.Weakening) {
	if !planted.Able {
		return w
	}
	if planted.On("B2-clock-of-its-own") {
		w.OwnClock = time.Minute
	}
	w.KeepMemory = planted.On("B3-memory-kept")
	w.AnswerWithoutClear = planted.On("B5-no-clear")
	w.ForgetInFlight = planted.On("B5-in-flight-forgotten")
	w.LeaseReads = planted.On("B5-no-confirmation")
	w.ExpireWithoutSuspicion = planted.On("B4-no-suspicion")
	w.SuspectAtHalfOnly = planted.On("B6-half-only")
	w.CoarseTicks = planted.On("B6-coarse-ticks")
	w.NoTicks = planted.On("B6-no-ticks")
	w.ExpireDespiteClear = planted.On("B4-any-since") // else nothing voids an expiry
	w.CountStalls = planted.On("B9-stalls-count") || planted.On("B9-a-stall-is-silence")
	w.ExpireAfterStallAtOnce = planted.On("B9-expiry-at-once") || planted.On("B9-a-stall-is-silence")
	w.ForgetEnds = planted.On("B8-ends-forgotten")
	w.FreeAtOnce = planted.On("B11-freed-at-once")
	w.ForgetRevokes = planted.On("B11-in-flight-forgotten")
	return w
}

// keptState returns the hard state that a batch leaves on the disk.
func (d *Disk) keptState(a *replica.Append) *raftpb.HardState {
	if planted.On("D1-vote-not-stored") && len(a.Entries) == 0 && a.Snapshot == nil {
		return &raftpb.HardState{Term: new(d.soft.GetTerm()), Vote: new(d.soft.GetVote()), Commit: new(a.HardState.GetCommit())}
	}
	return a.HardState
}

// cutEarly is the bug of truncating the log before its snapshot is durable, seen at a crash.
func (d *Disk) cutEarly() {
	for _, j := range d.jobs {
		i, have := j.Snapshot.GetMetadata().GetIndex(), d.Snap.GetMetadata().GetIndex()
		if j.Snapshot != nil && i > have && i-have <= uint64(len(d.Entries)) {
			d.Entries, d.jobs = d.Entries[i-have:], nil
			return
		}
	}
}
