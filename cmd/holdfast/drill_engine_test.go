//go:build integration

package main

import (
	"strings"
	"testing"

	"holdfast/cmd/internal/cli/exit"
)

// C01 on another lock system: the gate refuses the late write by that system's
// tokens; where there are none, only the story without a gate is played.
func drillThere(t *testing.T, w foreignWorld) {
	t.Helper()
	p := start(t, w.env(w.servers), "drill", "--ttl", "2s", "-o", "json", "--fencing", map[bool]string{true: "on", false: "both"}[w.fenced]).expect(0)
	var verdicts []string
	refused := 0
	for _, e := range drillEvents(t, []byte(p.stdout.String())) {
		switch e.Event {
		case "verdict":
			verdicts = append(verdicts, e.Fencing+" "+e.Verdict)
		case "refused":
			refused++
		case "written":
			if (e.Token != "") != w.fenced {
				t.Errorf("written with token %q", e.Token)
			}
		}
	}
	want, refusals, why := "off corrupted", 0, "has no fencing tokens"
	if w.fenced {
		want, refusals, why = "on whole", 2, "using a unique lock name"
	}
	if strings.Join(verdicts, ", ") != want || refused != refusals || !strings.Contains(p.stdout.String(), why) {
		t.Errorf("verdicts %q, %d refusals: want %q, %d, and it to say %q", verdicts, refused, want, refusals, why)
	}
	if left := w.left(t); strings.Contains(left, "drill") {
		t.Errorf("left behind: %s", left)
	}
	if !w.fenced {
		run(t, exit.Usage, w.env(w.servers), "drill", "--fencing", "on").says("no fencing tokens")
	}
}
