package replica

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// holdVote keeps a peer's vote from Raft while the candidate's own term is not durable (D1), and
// reports whether it did. Raft asks for votes before that write, and the peers alone can form a
// majority. Their leader could then crash, forget its term, and win it again with other entries.
func (m *Machine) holdVote(msg *raftpb.Message) bool {
	if msg.GetType() != raftpb.MsgVoteResp || msg.GetReject() {
		return false
	}
	if msg.GetTerm() <= m.durableTerm || msg.GetTerm() != m.node.BasicStatus().GetTerm() {
		return false
	}
	m.heldVotes = slices.DeleteFunc(m.heldVotes, func(held *raftpb.Message) bool { return held.GetFrom() == msg.GetFrom() })
	m.heldVotes = append(m.heldVotes, msg)
	return true
}

// releaseVotes gives Raft the held votes whose term has become durable.
func (m *Machine) releaseVotes() {
	votes := m.heldVotes
	m.heldVotes = nil
	for _, vote := range votes {
		if !m.holdVote(vote) {
			m.step(vote)
		}
	}
}
