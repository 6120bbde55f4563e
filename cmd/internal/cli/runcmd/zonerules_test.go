package runcmd

import (
	"testing"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/engine/cluster"
)

// Two hosts whose rules for a zone differed both ran each occurrence, and neither said anything.
func TestWarningOfOtherZoneRules(t *testing.T) {
	// It is 19:00 on 31 December 1999 in New York.
	const (
		flags   = "--time-zone=America/New_York --schedule=0_19_*_*_*"
		same    = "TZ=America/New_York 0 19 * * *"
		ownKey  = "2000-01-01T00:00:00Z"
		anHour  = "1999-12-31T23:00:00Z"
		warning = "on elsewhere, had the same schedule, but its key " + anHour + " is no occurrence"
	)
	ran := func(key, schedule string) cluster.Run {
		return cluster.Run{Key: key, Schedule: schedule, Host: "elsewhere"}
	}
	for name, c := range map[string]struct {
		runs []cluster.Run
		says string
	}{
		"an hour apart":           {[]cluster.Run{ran(ownKey, same), ran(anHour, same)}, warning},
		"behind a manual run":     {[]cluster.Run{ran("repair", ""), ran(anHour, same)}, warning},
		"yesterday":               {[]cluster.Run{ran(ownKey, same), ran("1999-12-31T00:00:00Z", same)}, ""},
		"in summer time":          {[]cluster.Run{ran("1999-07-01T23:00:00Z", same)}, ""},
		"repaired since":          {[]cluster.Run{ran("1999-12-31T00:00:00Z", same), ran("1999-12-30T23:00:00Z", same)}, ""},
		"another schedule":        {[]cluster.Run{ran(anHour, "TZ=America/New_York 0 18 * * *")}, ""},
		"a key that is no time":   {[]cluster.Run{ran("k", same)}, ""},
		"the first run of a lock": {[]cluster.Run{ran(ownKey, same)}, ""},
	} {
		inWorld(t, name, func(w *world) {
			w.newest = c.runs
			w.run(flags, exit.OK, c.says)
			w.took(ranOnce)
		})
	}
	inWorld(t, "a host that skips", func(w *world) {
		w.newest = []cluster.Run{ran(anHour, same)}
		w.refusals = []error{used(succeeded)}
		w.run(flags, exit.OK, "")
	})
	inWorld(t, "the runs cannot be read", func(w *world) {
		w.newestErr = errDown
		w.run(flags, exit.OK, "")
		w.took(ranOnce)
	})
}
