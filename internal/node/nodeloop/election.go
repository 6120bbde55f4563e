package nodeloop

import (
	"cmp"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/planted"
	"holdfast/server/replica"
)

// earlyElection replaces a leader that the transport reports as down, without
// waiting for the election timeout.
//
// Each follower that gets the report forgets the leader and asks for pre-votes.
// The others ignore the request, so only a majority can depose a leader. To avoid
// a split vote, a follower supports only the best candidate that it knows, itself
// included. The best one answers a worse one's request by repeating its own, which
// the sender ignored if it had not got the report yet.
//
// All this only starts pre-votes and drops messages, which Raft tolerates at any
// time. It ends after one election timeout.
type earlyElection struct {
	leader, term   uint64 // who is down; 0 if there is no early election
	until, retryAt time.Duration
	best           candidate // of this round
}

// candidate is a member and the end of its log.
type candidate struct{ id, term, index uint64 }

// beats prefers the more recent log, as Raft does, and then the lower ID.
func (c candidate) beats(o candidate) bool {
	return cmp.Or(cmp.Compare(c.term, o.term), cmp.Compare(c.index, o.index), cmp.Compare(o.id, c.id)) > 0
}

// peerDown begins an early election if the member is this node's leader.
func (l *Loop) peerDown(id uint64) {
	l.advance() // messages of this turn may have changed the leader
	role := l.replica.Role()
	if id != role.Leader || role.Elected || planted.On("D10-no-early-election") {
		return
	}
	l.log.Info("the leader is down; starting an early election", "leader", replica.Called(l.Member(id)), "term", role.Term)
	l.election = earlyElection{leader: id, term: role.Term, until: l.now() + l.electionTimeout()}
	if planted.On("D10-no-pre-vote") {
		l.replica.Step(replica.Message{Group: 1, Message: &raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), From: &id}})
		l.election = earlyElection{}
	}
}

// checkElection starts a round of the early election if one is due, or ends it.
func (l *Loop) checkElection() {
	e, role := &l.election, l.replica.Role()
	switch {
	case e.leader == 0:
	case role.Leader != 0 && role.Term != e.term, l.now() >= e.until:
		*e = earlyElection{}
	case role.Leader != 0, l.now() >= e.retryAt: // a late append restores Raft's old leader
		l.replica.ForgetLeader()
		e.best, e.retryAt = candidate{}, l.now()+l.electionTimeout()/4
		if self := l.Member(l.cfg.ID); self.ID != 0 && !self.Learner && !l.unfit() {
			e.best.id = self.ID
			e.best.term, e.best.index = l.replica.LastEntry()
			l.replica.Campaign()
		}
	}
}

// electionAdmits reports whether Raft may see a message during an early election.
func (l *Loop) electionAdmits(m replica.Message) bool {
	e := &l.election
	switch m.GetType() {
	case raftpb.MsgHeartbeat:
		if m.GetTerm() >= e.term {
			*e = earlyElection{}
		}
	case raftpb.MsgVote:
		e.retryAt = l.now() + l.electionTimeout()/4
	case raftpb.MsgPreVoteResp:
		if !m.GetReject() && e.best.id == l.cfg.ID {
			e.retryAt = l.now() + l.electionTimeout()/4 // the vote itself is still to come
		}
		return m.GetReject() || e.best.id == l.cfg.ID || e.best.id == 0 || planted.On("D10-no-tie-break")
	case raftpb.MsgPreVote:
		l.advance() // this node may have just become a candidate
		if role := l.replica.Role(); m.GetTerm() <= role.Term || role.Leader != 0 || planted.On("D10-no-tie-break") {
			return true
		}
		e.retryAt = l.now() + l.electionTimeout()/4
		if c := (candidate{m.GetFrom(), m.GetLogTerm(), m.GetIndex()}); !e.best.beats(c) {
			e.best = c
			return true
		}
		if e.best.id == l.cfg.ID && !planted.On("D10-request-not-repeated") {
			l.replica.Campaign()
		}
		return false
	}
	return true
}
