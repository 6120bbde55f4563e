package lockcmd

import (
	"strings"
	"testing"
	"time"

	"holdfast/engine/cluster"
	"holdfast/fence"
)

func TestEndText(t *testing.T) {
	event := func(cause string) cluster.Event { return cluster.Event{Cause: cause, By: "ann"} }
	for want, g := range map[string]cluster.EndedGrant{
		"released":       {Event: event("released")},
		"revoked by ann": {Event: event("operator"), Held: new(time.Second)},
		"ended by ann":   {Event: event("operator")},

		"revoked by ann; 2s later: freed by bob": {
			Event: event("operator"), Revoked: true, RevokeCause: "operator", Stopping: 2 * time.Second, FreedBy: "bob",
		},

		"its lease expired after 15s without a renewal": {Event: event("expired"), Silent: 15 * time.Second},
		"its lease expired; its run had not started":    {Event: event("expired"), NotStarted: true},
		"its run did not start: no command":             {Event: event(""), NotStarted: true, Reason: "no command"},
		"revoked by ann; 2s later: released":            {Event: event("released"), Revoked: true, RevokeCause: "operator", Stopping: 2 * time.Second},
		"revoked; then released":                        {Event: event("released"), Revoked: true},
		"its run failed, exit code 143 after SIGTERM":   {Event: cluster.Event{Cause: "released", Failed: true}, Exit: cluster.Exit{Code: 143, Signal: "SIGTERM"}},
		"its session was closed during its run":         {Event: cluster.Event{Cause: "ended", Failed: true}},

		"it reached its maximum hold; 15s later: freed without its holder": {Event: event("max-hold"), Revoked: true, RevokeCause: "max-hold", Stopping: 15 * time.Second},
	} {
		if got := endText(g); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestPastAddsRecentEventsOnce(t *testing.T) {
	ended := func(grant uint64, label, cause string) cluster.EndedGrant {
		return cluster.EndedGrant{Event: cluster.Event{Grant: grant, Revision: grant, Label: label, Cause: cause}}
	}
	text := describePast(cluster.History{
		Recent:  []cluster.EndedGrant{ended(3, "short", "released"), ended(2, "both", "expired"), ended(1, "before a restart", "expired")},
		Notable: []cluster.EndedGrant{ended(2, "both", "expired")}, LossesSince: time.UnixMilli(1e12), Incomplete: true,
	}, time.Now()).text
	newer, older, found := strings.Cut(text, "before a restart")
	if !found || strings.Count(newer, "both") != 1 || strings.Contains(text, "short") || !strings.Contains(older, "for losses") || !strings.Contains(older, "omits") {
		t.Errorf("the past is:\n%s", text)
	}
}

func TestPastSaysWhenALockWasHeld(t *testing.T) {
	end := time.Date(2020, time.January, 15, 2, 14, 45, 0, time.Local)
	for name, g := range map[string]cluster.EndedGrant{
		"a time of day": {Event: cluster.Event{Grant: 1, Time: end}},
		"only an age":   {Event: cluster.Event{Grant: 1}, Ago: time.Minute},
	} {
		g.Held = new(45 * time.Second)
		got := describePast(cluster.History{Recent: []cluster.EndedGrant{g}}, end.Add(time.Minute)).text
		if !strings.Contains(got, "from 2020-01-15 02:14:00 until 2020-01-15 02:14:45") {
			t.Errorf("with %s, the past is:\n%s", name, got)
		}
	}
}

func TestPastKeepsTextOnOneLine(t *testing.T) {
	const text = "a\nb\x1b[2J\u2028\u202e"
	g := cluster.EndedGrant{Event: cluster.Event{Grant: 1, Token: fence.Token{Lock: text, Number: 1}, Label: text, Host: text, By: text, OnceFor: text, Cause: text}, RevokeCause: "operator", Reason: text, Exit: cluster.Exit{Signal: text}}
	got := describePast(cluster.History{Notable: []cluster.EndedGrant{g}}, time.Now()).text
	if strings.Count(got, "\n") != 4 || strings.ContainsAny(got, "\x1b\u2028\u202e") {
		t.Errorf("want five lines of plain text, got %q", got)
	}
}
