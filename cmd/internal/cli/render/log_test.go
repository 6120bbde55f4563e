package render

import (
	"testing"

	"holdfast/engine/cluster"
)

func TestLagCountsUncommittedEntries(t *testing.T) {
	stuck := &cluster.ClusterStatus{Commit: 7, Members: []cluster.Member{{Match: 7}, {Match: 9}, {Match: 7}}}
	if got := LogEnd(stuck); got != 9 {
		t.Errorf("the log ends at %d, want the leader's 9", got)
	}
}
