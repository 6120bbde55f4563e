package render

import "holdfast/engine/cluster"

// LogEnd returns the index against which a member's lag is measured. The commit
// index would show no lag when entries reach no follower.
func LogEnd(s *cluster.ClusterStatus) uint64 {
	end := s.Commit
	for _, m := range s.Members {
		end = max(end, m.Match)
	}
	return end
}
