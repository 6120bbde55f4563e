package render

import (
	"cmp"
	"strconv"
	"strings"

	"holdfast/cmd/internal/cli/output"
	"holdfast/engine/cluster"
)

// MemberName is how people are told of a member.
func MemberName(m cluster.Member) string {
	if m.Name == "" {
		return output.MemberID(m.ID)
	}
	return output.Printable(m.Name)
}

// FindMember returns the member with the given ID.
func FindMember(s *cluster.ClusterStatus, id uint64) (cluster.Member, bool) {
	for _, m := range s.Members {
		if m.ID == id {
			return m, true
		}
	}
	return cluster.Member{}, false
}

// CompareMembers orders members by name, with n2 before n10.
func CompareMembers(a, b cluster.Member) int {
	stem := func(m cluster.Member) string { return strings.TrimRight(m.Name, "0123456789") }
	return cmp.Or(cmp.Compare(stem(a), stem(b)), cmp.Compare(len(a.Name), len(b.Name)), cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
}

// MemberRole returns "leader", "learner" or "voter".
func MemberRole(m cluster.Member, leader uint64) string {
	switch {
	case m.ID == leader:
		return "leader"
	case m.Learner:
		return "learner"
	}
	return "voter"
}

// MemberJSON is the JSON form of a cluster member.
type MemberJSON struct {
	Name          string `json:"name"`
	ID            string `json:"id"`
	Role          string `json:"role,omitempty"`
	ClientAddress string `json:"client_address"`
	PeerAddress   string `json:"peer_address"`
	Answers       *bool  `json:"answers,omitempty"`
	Ready         *bool  `json:"ready,omitempty"`
	Why           string `json:"why,omitempty"` // it does not answer, or is not ready
	Reached       *bool  `json:"reached_by_leader,omitempty"`
	MatchIndex    string `json:"match_index,omitempty"`
	AppliedIndex  string `json:"applied_index,omitempty"`
	Release       string `json:"release,omitempty"`
	Supports      uint32 `json:"supports_cluster_version,omitempty"`
	StateHash     string `json:"state_hash,omitempty"`
}

// ToMemberJSON converts a member, given the leader's ID.
func ToMemberJSON(m cluster.Member, leader uint64) MemberJSON {
	j := MemberJSON{
		Name: m.Name, ID: output.MemberID(m.ID), Role: MemberRole(m, leader), ClientAddress: m.ClientAddr, PeerAddress: m.PeerAddr, Supports: m.Supports,
	}
	if m.Known {
		j.Reached, j.MatchIndex = new(m.Reached), strconv.FormatUint(m.Match, 10)
	}
	return j
}

// ToMembersJSON converts members whose leader is not known.
func ToMembersJSON(list []cluster.Member) []MemberJSON {
	out := []MemberJSON{}
	for _, m := range list {
		j := ToMemberJSON(m, 0)
		if !m.Learner {
			j.Role = "" // it may lead
		}
		out = append(out, j)
	}
	return out
}
