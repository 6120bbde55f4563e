package schedule_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"holdfast"
	"holdfast/fence"
	"holdfast/internal/base/arming"
	"holdfast/internal/testkit/testutil"
	"holdfast/schedule"
)

// An absentGate cannot be reached until a time.
type absentGate struct{ until time.Time }

func (g absentGate) Arm(ctx context.Context, _ fence.Token) error {
	if time.Now().Before(g.until) {
		arming.Report(ctx, arming.Unreachable)
		return errors.New("no route")
	}
	return nil
}

// The command gives up on such a gate after a minute. A program's schedule counts as its wait, and
// the same limit would cost it runs.
func TestScheduledCallOutlastsAnUnreachableGate(t *testing.T) {
	at(t, newYear, func(t *testing.T, connect connector) {
		l, _ := connect(0)
		s := testutil.Must(schedule.Parse("@daily", "UTC"))(t)
		gate := holdfast.Arm(absentGate{time.Now().Add(10 * time.Minute)})
		if result, err := l.RunOnceForSchedule(t.Context(), "job", s, succeed, gate); !result.Ran || err != nil {
			t.Errorf("got %v and error %v", result, err)
		}
	})
}
