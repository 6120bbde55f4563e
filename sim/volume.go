package sim

import (
	"math/rand/v2"

	"go.etcd.io/raft/v3/raftpb"
)

// FreesSpace is the property of a node on a small volume.
const FreesSpace Property = "a node frees its own disk space (D3)"

// logReserve is the free space that the simulated log needs.
const logReserve = 24 << 10

// A volume counts the bytes on a disk. Like the real store, the disk keeps the
// previous snapshot and the log after it until it is compacted.
type volume struct {
	capacity int64 // 0: unlimited
	previous int64 // the previous snapshot and its log
	staged   int64
}

func storedBytes(snap *raftpb.Snapshot, entries []*raftpb.Entry) int64 {
	bytes := len(snap.GetData())
	for _, e := range entries {
		bytes += 96 + len(e.GetData())
	}
	return int64(bytes)
}

func (d *disk) used() int64 { return d.previous + d.staged + storedBytes(d.snap, d.entries) }

// free returns the free space, which a fault may reduce further.
func (d *disk) free() uint64 {
	free := [...]int64{1 << 40, logReserve + storedBytes(d.snap, nil) - 1, logReserve/2 - 1, 0}[d.full.level()]
	if d.capacity != 0 {
		free = min(free, max(0, d.capacity-d.used()))
	}
	return uint64(free)
}

// shrinkVolumes leaves all servers little more room than their state needs, for
// the rest of the faulty period.
func (w *world) shrinkVolumes(r *rand.Rand) {
	var capacity int64
	for _, s := range w.servers {
		if s.disk.capacity != 0 || s.m == nil {
			return
		}
		capacity = max(capacity, s.disk.used()+2*s.m.State().Usage().Snapshot)
	}
	capacity += (3 + r.Int64N(8)) * logReserve
	w.say("all volumes shrink to %d bytes", capacity)
	for _, s := range w.servers {
		s.disk.capacity = capacity
		w.lasts(w.Faulty, func() { s.disk.capacity = 0 })
	}
}

// checkVolume objects to a node that fills its volume, or keeps refusing work
// although compaction would leave room for its state. It runs at each
// measurement, ten times a second while space is low.
func (j *judge) checkVolume(d *disk) {
	x := j.stateOf(d.s)
	if d.full.level() < noGrowth {
		x.refused, x.wrote = 0, 0
	} else if x.refused == 0 {
		x.refused = d.s.time()
	}
	if d.capacity == 0 {
		return
	}
	st := d.s.m.State()
	unapplied := d.entries[len(d.entries)-int(min(d.last()-min(d.last(), st.Index()), uint64(len(d.entries)))):]
	needs := 2*st.Usage().Snapshot + storedBytes(nil, unapplied) + logReserve*3/2
	if x.lowChecks++; d.capacity < needs || d.full.level() != 0 || !d.s.loop.Health().LowSpace {
		x.lowChecks = 0
	}
	if d.used() > d.capacity || x.lowChecks > 50 {
		j.object(FreesSpace, "%s uses %d of %d bytes and refuses work; its state needs %d", d.s.name, d.used(), d.capacity, needs)
	}
}
