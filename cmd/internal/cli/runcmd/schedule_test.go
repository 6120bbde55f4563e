package runcmd

import (
	"strings"
	"testing"
	"time"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/holder"
	"holdfast/internal/driver"
)

const midnightRun = "holdfast: running the occurrence of 2000-01-01 00:00 UTC (key 2000-01-01T00:00:00Z); the next is at 2000-01-02 00:00 UTC\n"

// A start by hand shortly before 02:00 ran the previous day's occurrence in silence.
func TestOccurrenceIsNamedAtATerminal(t *testing.T) {
	const nightly = "--schedule=0_2_*_*_* --time-zone=Europe/Berlin"
	for name, c := range map[string]struct {
		flags    string
		terminal bool
		says     string
	}{
		"at a terminal": {nightly, true, "running the occurrence of 1999-12-31 02:00 CET (key 1999-12-31T01:00:00Z); the next is at 2000-01-01 02:00 CET"},
		"under cron":    {nightly, false, ""},
		"no schedule":   {"--once-for=k", true, ""},
	} {
		inWorld(t, name, func(w *world) {
			w.host.AtTerminal = c.terminal
			w.run(c.flags, 0, c.says)
		})
	}
}

func TestOccurrenceThatCannotBeginIsNotAnnounced(t *testing.T) {
	inWorld(t, "outage", func(w *world) {
		w.host.AtTerminal = true
		w.confirmErr = []error{&driver.Error{Kind: driver.Unavailable}}
		if output := w.run(nightly, exit.Failure, holder.NotStarted); strings.Contains(output, midnightRun) {
			w.Errorf("got %q, although nothing ran", output)
		}
	})
}

// It is a Saturday, and the next occurrence is on Monday.
func TestRememberOutlastsALongInterval(t *testing.T) {
	inWorld(t, "a weekend", func(w *world) {
		w.run("--time-zone=UTC --schedule=0_0_*_*_1-6 --remember=25h", exit.OK, "")
		if w.request.Remember != 48*time.Hour {
			w.Errorf("the run is remembered for %v", w.request.Remember)
		}
	})
}
