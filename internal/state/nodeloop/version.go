package nodeloop

import (
	"fmt"

	"holdfast/internal/state/core"
)

// upgrade is a member's progress towards a new cluster version.
type upgrade struct {
	version  uint32 // that every member can apply
	ticks    int    // for which that has been so
	proposed bool   // it is queued or in flight
}

// supports returns the newest cluster version that a member can apply, or 0.
func (l *Loop) supports(id uint64) uint32 {
	if id == l.cfg.ID {
		return l.State().Supports()
	}
	return l.cfg.Peers.Peer(id).Supports
}

// belowLowestVersion reports whether the state is too old to serve from. That is so in
// a new cluster, and with the data of an old release, until a leader has raised it.
func (l *Loop) belowLowestVersion() bool { return l.State().Version() < l.cfg.LowestVersion }

// lowVersionReason says why a member below the lowest version is not ready.
func (l *Loop) lowVersionReason() string {
	return fmt.Sprintf("the cluster version is being raised from %d to %d", l.State().Version(), l.cfg.LowestVersion)
}

// raiseToLowestVersion proposes the lowest version without waiting for any member. One that
// supports less is refused by its peers, so it never receives the entry.
func (l *Loop) raiseToLowestVersion() {
	if l.belowLowestVersion() && !l.members.upgrade.proposed {
		l.proposeVersion(l.cfg.LowestVersion)
	}
}

// raiseVersion proposes the newest version that every member can apply. What a member
// said before it stopped does not count, since it may return with an older release: each
// must answer after the last one was upgraded, and must not be stopping.
func (l *Loop) raiseVersion() {
	u, newest := &l.members.upgrade, l.State().Supports()
	for _, m := range l.members.list {
		newest = min(newest, l.supports(m.ID))
	}
	if u.ticks++; newest != u.version {
		u.version, u.ticks = newest, 0
	}
	if newest <= l.State().Version() || u.proposed || l.leaving {
		return
	}
	for _, m := range l.members.list {
		// Two ticks allow for a heartbeat that is on its way.
		if m.ID != l.cfg.ID && (u.ticks == 0 || !l.cfg.Peers.Peer(m.ID).Fit || !l.replica.HeardWithin(m.ID, min(u.ticks, 2))) {
			return
		}
	}
	l.proposeVersion(newest)
}

func (l *Loop) proposeVersion(version uint32) {
	u := &l.members.upgrade
	u.proposed = true
	l.proposals.add(proposal{cmd: core.SetVersion{Version: version}, reply: func(a Answer) {
		u.proposed = false
		if a.Err == nil && a.Result.Status == core.Done {
			l.log.Info("cluster version raised", "version", version)
		}
	}}, true)
}
