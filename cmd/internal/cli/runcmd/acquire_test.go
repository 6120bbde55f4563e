package runcmd

import (
	"context"
	"testing"

	"holdfast"
	"holdfast/cmd/internal/cli/exit"
)

// Without evidence of another holder, every host would skip the job and exit with 0.
func TestOnlyABusyLockIsSkipped(t *testing.T) {
	a := &acquisition{runRequest: &runRequest{conflictCode: exit.OK}}
	for refusal, want := range map[error]int{holdfast.ErrBusy: exit.OK, holdfast.ErrLimit: exit.Conflict, holdfast.ErrOverloaded: exit.Conflict} {
		if got := exit.Code(a.refused(context.Background(), refusal)); got != want {
			t.Errorf("%v: exit code %d, want %d", refusal, got, want)
		}
	}
}
