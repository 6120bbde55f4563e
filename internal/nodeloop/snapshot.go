package nodeloop

import (
	"fmt"

	"holdfast/server/replica"
)

// snapshotState tracks snapshots. A local one is staged concurrently with log
// writes, so that none waits for its bytes, and then saved in order with them.
type snapshotState struct {
	busy     bool   // a local snapshot is being staged or saved
	received uint64 // index of the newest snapshot from a peer
}

// snapshotDue reports whether the log has grown enough. Logged bytes alone are
// no reason, because their entries may not be applied yet.
func (c Limits) snapshotDue(entries, bytes uint64) bool {
	return entries > 0 && (bytes >= c.SnapshotBytes || entries >= c.SnapshotEntries)
}

func (l *Loop) maybeSnapshot() {
	if !l.snapshot.busy && (l.cfg.snapshotDue(l.replica.Logged()) || l.replica.SnapshotWanted()) {
		l.snapshot.busy = true
		l.cfg.Disk.Stage(l.replica.View())
	}
}

func (l *Loop) snapshotStaged(j DiskJob) {
	switch {
	case j.Snapshot == nil:
		l.fail(&replica.HaltError{Err: fmt.Errorf("encoding a snapshot: %w", j.Err)})
	case j.Err != nil:
		l.fail(fmt.Errorf("%w: writing a snapshot: %w", ErrPoisoned, j.Err))
	case j.Snapshot.GetMetadata().GetIndex() <= l.snapshot.received:
		l.snapshot.busy = false // the store refuses one older than it has
	case !l.stopping:
		l.submit(DiskJob{Op: OpSaveSnapshot, Snapshot: j.Snapshot})
	}
}

func (l *Loop) snapshotSaved(j DiskJob) {
	l.snapshot.busy = false
	l.fail(l.replica.SnapshotSaved(j.Snapshot))
}

func (l *Loop) snapshotReceived(j DiskJob) {
	if l.fail(l.replica.StorageDone(*j.Append, effects{l})); l.err != nil {
		return
	}
	notify(l.cfg.Observer.Installed, l.State())
	l.refreshMembers()
	l.log.Info("the state was taken from another member", "index", l.State().Index())
}
