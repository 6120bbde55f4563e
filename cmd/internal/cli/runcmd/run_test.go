package runcmd

import (
	"strings"
	"testing"
	"time"

	"holdfast/cmd/internal/cli/holder"
	"holdfast/engine/cluster"
	"holdfast/fence"
	"holdfast/internal/state/core"
)

func TestLimitsAreTheServices(t *testing.T) {
	t.Parallel()
	if maxLimit != core.MaxPermits || holder.MaxValue != core.MaxValue || maxPeriod > core.MaxPeriod {
		t.Errorf("limits %d, %d and %v: want those of the service, %d, %d and at most %v",
			maxLimit, holder.MaxValue, maxPeriod, core.MaxPermits, core.MaxValue, core.MaxPeriod)
	}
}

func TestEarlierRun(t *testing.T) {
	t.Parallel()
	granted := func(n uint64, at time.Duration) cluster.Event {
		return cluster.Event{Kind: "granted", Grant: n, Token: fence.Token{Number: n}, Label: "job", Clock: at}
	}
	released := func(n uint64, at time.Duration, cause string) cluster.Event {
		return cluster.Event{Kind: "released", Grant: n, Clock: at, Cause: cause}
	}
	for _, c := range []struct {
		events []cluster.Event
		want   string
	}{
		{nil, ""},
		{[]cluster.Event{granted(9, time.Hour)}, ""},
		{[]cluster.Event{granted(8, 0), released(8, 1, "released"), granted(9, time.Hour)}, ""}, // another period
		{[]cluster.Event{granted(8, 30*time.Minute), released(8, 31*time.Minute, "released"), granted(9, time.Hour)}, `grant 8 ("job"), 30m0s ago`},
		{[]cluster.Event{granted(8, 30*time.Minute), released(8, 31*time.Minute, "expired"), granted(9, time.Hour)}, "(expired)"},
		{[]cluster.Event{granted(9, time.Hour), granted(10, time.Hour+1)}, ""},
	} {
		got := earlierRun(c.events, 9, time.Hour)
		if (c.want == "") != (got == "") || !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %q, want %q", c.events, got, c.want)
		}
	}
}
