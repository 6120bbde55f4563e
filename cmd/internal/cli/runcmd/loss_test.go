package runcmd

import (
	"testing"

	"holdfast"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/supervise"
)

func TestLossNamesItsCauseAndToken(t *testing.T) {
	for says, lost := range map[string]error{
		`it was revoked by "ann"; token `:                      &holdfast.Lost{Cause: holdfast.CauseRevoked, By: "ann"},
		"the maximum hold (--max-hold) was reached; token ":    &holdfast.Lost{Cause: holdfast.CauseMaxHold},
		"the session has ended; token ":                        &holdfast.Lost{Cause: holdfast.CauseSessionEnded},
		"the lease was not renewed in time: no renewal failed": supervise.ErrEndedEarly,
	} {
		inWorld(t, says, func(w *world) {
			w.result = supervise.Result{Lost: lost}
			w.run("", exit.Lost, says)
		})
	}
}
