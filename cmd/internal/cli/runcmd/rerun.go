package runcmd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/output"
	"holdfast/engine/cluster"
)

// rerunNote describes an earlier, unsuccessful run of this period, if the recent
// events show one. It is best effort, and only for the log.
func (r *runRequest) rerunNote(client *cluster.Client, grant *holdfast.Grant) string {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	status, err := client.Status(ctx)
	if err != nil {
		return ""
	}
	const kept = 10_000 // events that the service keeps at least
	after := uint64(0)
	if status.Revision > kept {
		after = status.Revision - kept
	}
	isOwnOrLater := func(e cluster.Event) bool { return e.Kind == "granted" && e.Token.Number >= grant.Token().Number }
	var events []cluster.Event
	for batch, err := range client.Watch(ctx, cluster.WatchOptions{Lock: r.Name, After: &after}) {
		if err != nil {
			return ""
		}
		events = append(events, batch.Events...)
		if batch.Revision >= status.Revision || slices.ContainsFunc(batch.Events, isOwnOrLater) {
			break
		}
	}
	return earlierRun(events, grant.Token().Number, r.Acquire.OncePer)
}

// earlierRun describes the period's last run before the grant.
func earlierRun(events []cluster.Event, token uint64, period time.Duration) string {
	var now time.Duration
	for _, e := range events {
		if e.Kind == "granted" && e.Token.Number == token {
			now = e.Clock
		}
	}
	note := ""
	for _, e := range events {
		if now == 0 || e.Grant >= token || e.Clock < now-period*9/10 {
			continue
		}
		switch e.Kind {
		case "granted":
			note = fmt.Sprintf("this is a rerun: grant %d (%s), %v ago in this period, did not succeed",
				e.Grant, output.HolderName(e.Label, e.Host, e.SessionID), (now - e.Clock).Round(time.Millisecond))
		case "released":
			if note != "" && e.Cause != "released" {
				note += " (" + e.Cause + ")"
			}
		}
	}
	return note
}
