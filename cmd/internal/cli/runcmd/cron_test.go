package runcmd

import (
	"slices"
	"testing"
	"time"

	"holdfast/cmd/internal/cli/cronlink"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/gateopen"
)

// A run that had waited through a jump of the clock started its occurrence, although a later one was due.
func TestRunUnderCronYieldsToALaterOccurrence(t *testing.T) {
	for name, c := range map[string]struct {
		order       *cronlink.Order
		takes, jump time.Duration
		code        int
		says        string
	}{
		"a jump past the next": {order: new(cronlink.Order), jump: time.Hour, code: exit.Conflict, says: "has jumped"},
		"a shorter jump":       {order: new(cronlink.Order), jump: 30 * time.Second},
		"a jump back":          {order: new(cronlink.Order), jump: -time.Hour},
		"a slow start":         {order: new(cronlink.Order), takes: 61 * time.Second},
		"a crontab line":       {jump: time.Hour}, // nobody would start the later occurrence
	} {
		inWorld(t, name, func(w *world) {
			w.order = c.order
			w.gates = []gateopen.Named{{Gate: gateFunc(func() error {
				w.Sleep(w.Context(), c.takes)
				w.jump = c.jump
				return nil
			})}}
			w.run("--schedule=*_*_*_*_* --time-zone=UTC", c.code, c.says)
			starts := c.code == exit.OK
			if slices.Contains(w.steps, "start") != starts || slices.Contains(w.steps, "refund") == starts {
				w.Errorf("got the steps %q", w.steps)
			}
		})
	}
}
