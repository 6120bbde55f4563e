package lockcmd

import (
	"testing"
	"time"

	"holdfast/engine/cluster"
)

func TestCheckCountsFromTheEndOfARun(t *testing.T) {
	l := &cluster.Lock{LastSuccess: &cluster.Run{Outcome: cluster.RunSucceeded, StartedAgo: 5 * time.Hour, EndedAgo: time.Hour}}
	for within, ok := range map[time.Duration]bool{time.Hour: true, time.Hour - 1: false} {
		if err := judge(l, within); (err == nil) != ok {
			t.Errorf("within %v: %v", within, err)
		}
	}
}
