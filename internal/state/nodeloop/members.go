package nodeloop

import (
	"cmp"
	"fmt"
	"time"

	"holdfast/internal/state/core"
	"holdfast/internal/state/replica"
)

// announceTicks is the interval at which a member announces changed addresses.
const announceTicks = 5

// announcementLifeTicks is how long an announcement counts. A member that has returned to
// its listed address says nothing about that; it only stops announcing.
const announcementLifeTicks = 4 * announceTicks

type announcement struct {
	peerAddr string
	expires  time.Duration
}

type membership struct {
	list    []core.Member                  // as in the applied state
	changes map[replica.Handle]func(error) // proposed and not applied
	upgrade upgrade

	transfer   *transfer     // requested by an operator; nil if there is none
	transferAt time.Duration // start of this leader's latest transfer, or 0

	misaddressedTicks int
	addressErrors     map[uint64]string       // last one logged, by member
	announced         map[uint64]announcement // the latest one, by member
}

// Member returns the member with an ID, or the zero value.
func (l *Loop) Member(id uint64) core.Member {
	for _, m := range l.members.list {
		if m.ID == id {
			return m
		}
	}
	return core.Member{}
}

func (l *Loop) refreshMembers() {
	l.sendHeld(true) // the change may close a connection or end this node
	l.members.list, _ = l.State().Members()
	notify(l.cfg.Observer.Members, l.State())
	if l.replica.Removed() {
		l.failRemoved("its log")
	}
}

// Fail ends the node with an error that its driver has found.
func (l *Loop) Fail(err error) { l.fail(err) }

func (l *Loop) failRemoved(source string) {
	l.fail(fmt.Errorf("%w (according to %s): %s", ErrRemoved, source, RemovedAdvice))
}

// ChangeMembers proposes a membership change and calls done with the outcome.
func (l *Loop) ChangeMembers(c replica.Change, done func(error)) {
	h := l.nextHandle()
	if err := l.replica.ProposeChange(h, core.Header{Clock: l.lease.Clock(l.now())}, c); err != nil {
		done(l.proposeError(err))
		return
	}
	l.changed = true
	l.members.changes[h] = func(err error) {
		if err != nil || c.Kind != replica.Remove {
			done(err)
			return
		}
		// A crash of the last voter must not undo an acknowledged removal. The
		// next entry makes the commit index durable.
		l.proposals.add(proposal{cmd: core.Tick{}, reply: func(Answer) { done(nil) }}, true)
	}
}

func (l *Loop) finishChange(h replica.Handle, err error) {
	if done, ok := l.members.changes[h]; ok {
		delete(l.members.changes, h)
		done(err)
	}
}

func (l *Loop) applyMembership(a replica.Applied) {
	for i, c := range a.Entry.Commands {
		if _, ok := c.(core.Members); !ok {
			continue
		}
		if r := a.Did.Results[i]; r.Status == core.Refused {
			l.fail(&replica.HaltError{Index: a.Entry.Index, Err: fmt.Errorf("the new member list was refused: %s", r.Refusal.Msg)})
			return
		}
		members, removed := l.State().Members()
		names := make([]string, len(members))
		for k, m := range members {
			if names[k] = replica.Called(m); m.Learner {
				names[k] += " (learner)"
			}
		}
		l.log.Info("members changed", "members", names, "removed", len(removed))
		l.refreshMembers()
	}
	l.finishChange(a.Proposal, nil)
}

// tickMembers corrects addresses, promotes learners that have caught up, and
// raises the cluster version.
func (l *Loop) tickMembers() {
	if t := l.members.transfer; t != nil && l.now() >= t.deadline {
		l.finishTransfer(fmt.Errorf("%w: %016x did not become leader in time: try again, or choose another member", ErrNoTransfer, t.to))
	}
	if l.stopping {
		return
	}
	l.checkOwnAddresses()
	if !l.leading {
		return
	}
	for _, m := range l.members.list {
		if m.Learner && len(l.members.changes) == 0 {
			l.ChangeMembers(replica.Change{Kind: replica.Promote, Member: m}, func(err error) {
				if err == nil {
					l.log.Info("learner promoted to voter", "member", replica.Called(m))
				}
			})
		}
	}
	l.raiseToLowestVersion()
	l.raiseVersion()
}

// withAddresses returns a member's entry with the addresses that it announced,
// and whether the member list has something else.
func (l *Loop) withAddresses(announced core.Member) (core.Member, bool) {
	m := l.Member(announced.ID)
	announced.Name, announced.Learner = cmp.Or(m.Name, announced.Name), m.Learner
	return announced, m.ID != 0 && m != announced
}

// checkOwnAddresses corrects this node's entry in the member list. A follower
// announces to all members, because at a new address it hears from no leader.
func (l *Loop) checkOwnAddresses() {
	want, differs := l.withAddresses(l.cfg.Self)
	if !differs || l.cfg.Self.Name == "" {
		return
	}
	if l.leading {
		l.updateAddresses(want)
	} else if l.members.misaddressedTicks++; l.members.misaddressedTicks%announceTicks == 1 {
		l.cfg.Peers.Announce(want)
	}
}

// updateAddresses proposes new addresses unless another change is in flight.
// The member repeats its announcement until the list has them.
func (l *Loop) updateAddresses(m core.Member) {
	if len(l.members.changes) > 0 {
		return
	}
	done := func(err error) {
		attrs := []any{"member", replica.Called(m), "clients", m.ClientAddr, "members", m.PeerAddr}
		if err == nil {
			delete(l.members.addressErrors, m.ID)
			l.log.Info("member addresses updated", attrs...)
		} else if l.members.addressErrors[m.ID] != err.Error() {
			l.members.addressErrors[m.ID] = err.Error()
			l.log.Warn("updating member addresses failed; retrying", append(attrs, "reason", err)...)
		}
	}
	if other, taken := l.occupant(m); taken {
		done(fmt.Errorf("%w: %s still uses the peer address %s", replica.ErrMemberExists, replica.Called(other), m.PeerAddr))
		return
	}
	l.ChangeMembers(replica.Change{Kind: replica.Readdress, Member: m}, done)
}

// occupant returns the member that really is at the peer address that m wants. One that is
// merely listed there does not count, or two members could never exchange addresses.
func (l *Loop) occupant(m core.Member) (core.Member, bool) {
	for _, other := range l.members.list {
		if other.ID == m.ID || other.PeerAddr != m.PeerAddr || l.Member(m.ID).PeerAddr == m.PeerAddr {
			continue
		}
		if other.ID == l.cfg.ID && l.cfg.Self.PeerAddr == m.PeerAddr ||
			l.cfg.Peers.Peer(other.ID).Connected && l.claimedPeerAddr(other) == m.PeerAddr {
			return other, true
		}
	}
	return core.Member{}, false
}

// claimedPeerAddr returns the peer address that a member is announcing, or else its listed one.
func (l *Loop) claimedPeerAddr(m core.Member) string {
	if a := l.members.announced[m.ID]; l.now() < a.expires {
		return a.peerAddr
	}
	return m.PeerAddr
}
