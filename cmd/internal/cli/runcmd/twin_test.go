package runcmd

import (
	"testing"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/engine/cluster"
)

// Hosts with different time zones, or different rules for one, each ran the job.
func TestAnotherZonesRunIsThisOccurrence(t *testing.T) {
	// It is 19:00 on 31 December 1999 in Toronto.
	const (
		evening, hourly = "--schedule=0_19_*_*_*", "--schedule=0_*_*_*_*"
		given           = evening + " --time-zone=America/Toronto"
		here, berlin    = "TZ=America/Toronto 0 19 * * *", "TZ=Europe/Berlin 0 19 * * *"
		own, anHourAgo  = "2000-01-01T00:00:00Z", "1999-12-31T23:00:00Z"
		berlins         = "1999-12-31T18:00:00Z"
		bothZones       = "in America/Toronto, but elsewhere has already started that occurrence as 0 19 * * * in Europe/Berlin"
	)
	ran := func(key, schedule string) cluster.Run {
		return cluster.Run{Key: key, Schedule: schedule, Host: "elsewhere"}
	}
	for name, c := range map[string]struct {
		flags     string
		runs      []cluster.Run
		key, says string
	}{
		"another zone":        {evening, []cluster.Run{ran(berlins, berlin)}, berlins, bothZones},
		"behind a manual run": {evening, []cluster.Run{ran("repair", ""), ran(berlins, berlin)}, berlins, bothZones},
		"other rules":         {evening, []cluster.Run{ran(anHourAgo, here)}, anHourAgo, "tzdata"},
		"other rules, given":  {given, []cluster.Run{ran(anHourAgo, here)}, anHourAgo, "tzdata"},

		"a job in each region":  {given, []cluster.Run{ran(berlins, berlin)}, own, ""},
		"a zone in the fields":  {"--schedule=TZ=America/Toronto_0_19_*_*_*", []cluster.Run{ran(berlins, berlin)}, own, ""},
		"yesterday":             {evening, []cluster.Run{ran("1999-12-31T00:00:00Z", here), ran("1999-12-30T18:00:00Z", berlin)}, own, ""},
		"another schedule":      {evening, []cluster.Run{ran(berlins, "TZ=Europe/Berlin 0 7,19 * * *")}, own, ""},
		"hourly in two zones":   {hourly, []cluster.Run{ran(berlins, "TZ=Europe/Berlin 0 * * * *")}, own, ""},
		"both have already run": {evening, []cluster.Run{ran(own, here), ran(berlins, berlin)}, own, ""},
		"a key that is no time": {evening, []cluster.Run{ran("k", here)}, own, ""},
	} {
		t.Setenv("CRON_TZ", "America/Toronto")
		inWorld(t, name, func(w *world) {
			w.newest = c.runs
			w.refusals = []error{used(succeeded)}
			w.run(c.flags, exit.OK, c.says)
			if w.request.OnceFor != c.key {
				w.Errorf("asked for the key %s, want %s", w.request.OnceFor, c.key)
			}
		})
	}
	inWorld(t, "a retry counts in the other zone", func(w *world) {
		w.newest = []cluster.Run{ran(berlins, berlin)}
		w.run(evening+" --retry-failed", exit.OK, bothZones)
		if w.request.Run.Key != berlins || w.request.Run.Schedule != berlin {
			w.Errorf("asked for %+v", w.request.Run)
		}
	})
	inWorld(t, "the runs cannot be read", func(w *world) {
		w.newestErr = errDown
		w.run(evening, exit.OK, "")
		w.took(ranOnce)
	})
}

// Kubernetes starts such a job on days that cron does not, and those starts were skipped as repeats.
func TestStartThatOnlyKubernetesMakesFails(t *testing.T) {
	// It is midnight on Saturday, 1 January.
	for days, code := range map[string]int{
		"*/2_*_3": exit.Usage, "15_*_*/3": exit.Usage,
		"*/2_*_6": exit.OK, "1-31/2_*_3": exit.OK, "*/2_*_*": exit.OK, "*/1_*_3": exit.OK, "2_*_*/4": exit.OK, "2_*_3": exit.OK,
	} {
		inWorld(t, days, func(w *world) {
			says := ""
			if code != exit.OK {
				says = "only as Kubernetes reads"
			}
			w.run("--time-zone=UTC --schedule=0_0_"+days, code, says)
		})
	}
}
