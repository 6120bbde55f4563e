package lockcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/output"
	"holdfast/engine/cluster"
	"holdfast/internal/state/ending"
)

const (
	// pastTimeout keeps a busy server's history from delaying the lock's present state for long.
	pastTimeout = 2 * time.Second
	pastLayout  = time.DateTime + " MST"
)

// A past is the text about a lock's earlier holders. The zero value has none.
type past struct {
	text       string // without a final newline
	hasRecords bool
}

// readPast asks for a lock's past. A failure becomes its text, because it must not change the exit code.
func readPast(ctx context.Context, client backend.LockAdmin, name string) past {
	ctx, cancel := context.WithTimeout(ctx, pastTimeout)
	defer cancel()
	h, err := client.History(ctx, name)
	if err != nil {
		return past{text: "the lock's past could not be read: " + output.Printable(exit.Message(err))}
	}
	if h.LossesSince.IsZero() {
		return past{} // the database has never granted a lock
	}
	return describePast(h, time.Now())
}

func describePast(h cluster.History, now time.Time) past {
	var text strings.Builder
	p := &output.Page{W: &text}
	records := pastRecords(h)
	for _, g := range records {
		printEnded(p, g, now)
	}
	if len(records) == 0 {
		p.Line("earlier", "no loss, failed run or long hold is recorded")
	}
	p.Line("record", reachText(h, now))
	if h.Incomplete {
		p.Line("  caution", "a session ended with over 1000 locks, and the record omits the rest")
	}
	return past{strings.TrimSuffix(text.String(), "\n"), len(records) > 0}
}

// pastRecords returns what the member remembers, newest first. It adds what only the cluster's
// recent events show, as after a restart of that member.
func pastRecords(h cluster.History) []cluster.EndedGrant {
	records := slices.Clone(h.Notable)
	for _, g := range h.Recent {
		sameGrant := func(r cluster.EndedGrant) bool { return r.Grant == g.Grant }
		if isNotable(g) && !slices.ContainsFunc(records, sameGrant) {
			records = append(records, g)
		}
	}
	slices.SortStableFunc(records, func(a, b cluster.EndedGrant) int {
		return cmp.Compare(b.Revision, a.Revision)
	})
	return records
}

// isNotable reports whether an event is a loss, a failed run or the end of a long hold.
func isNotable(g cluster.EndedGrant) bool {
	failedRun := g.OnceFor != "" && g.Failed
	longHold := g.Held != nil && *g.Held >= ending.LongHold
	return g.Revoked || isLoss(g.Cause) || failedRun || longHold
}

func isLoss(cause string) bool {
	return slices.Contains([]ending.Cause{ending.Expired, ending.Operator, ending.MaxHold}, ending.Cause(cause))
}

// reachText says how far back the record reaches.
func reachText(h cluster.History, now time.Time) string {
	since := func(t time.Time) string {
		return fmt.Sprintf("%s (%s ago)", t.Local().Format(pastLayout), output.Duration(max(now.Sub(t), 0)))
	}
	losses := since(h.LossesSince)
	runs := since(h.FailedRunsSince)
	holds := since(h.LongHoldsSince)
	switch {
	case losses == holds && (losses == runs || h.FailedRunsSince.IsZero()):
		return "reaches back to " + losses
	case h.FailedRunsSince.IsZero(): // a database keeps them with the lock's runs
		return fmt.Sprintf("reaches back to %s for losses, and %s for long holds", losses, holds)
	}
	return fmt.Sprintf("reaches back to %s for losses, %s for failed runs, and %s for long holds", losses, runs, holds)
}

func printEnded(p *output.Page, g cluster.EndedGrant, now time.Time) {
	end := now.Add(-g.Ago)
	if !g.Time.IsZero() {
		end = g.Time
	}
	p.Line("earlier", output.HolderName(g.Label, g.Host, g.SessionID)+": "+endText(g))
	switch until := end.Local().Format(pastLayout); {
	case g.Grant == 0:
		p.Line("  at", until)
	case g.Held == nil:
		p.Line("  held", "until "+until)
	default:
		from := cmp.Or(g.Since, end.Add(-*g.Held)).Local().Format(time.DateTime)
		p.Line("  held", fmt.Sprintf("from %s until %s (%s)", from, until, output.Duration(*g.Held)))
	}
	if !g.Token.IsZero() {
		p.Line("  token", output.Printable(g.Token.String()))
	} else if g.Grant != 0 {
		p.Line("  token", output.Number(g.TokenNumber))
	}
	if g.OnceFor != "" {
		p.Line("  key", output.Quote(g.OnceFor))
	}
}

// endText says how a hold or a run ended.
func endText(g cluster.EndedGrant) string {
	text := causeText(g.Cause, g)
	switch {
	case g.RevokeCause != "":
		if g.FreedBy != "" {
			text = "freed by " + output.Printable(g.FreedBy)
		} else if isLoss(g.Cause) && g.Cause != string(ending.Expired) {
			text = "freed without its holder"
		}
		text = fmt.Sprintf("%s; %s later: %s", causeText(g.RevokeCause, g), output.Duration(g.Stopping), text)
	case g.Cause == string(ending.Operator) && g.Held == nil:
		// The events no longer reach back to the grant, so they may also lack another operator's revocation.
		text = "ended by " + cmp.Or(output.Printable(g.By), "an operator")
	case g.Revoked && !isLoss(g.Cause):
		text = "revoked; then " + text
	case g.NotStarted && isLoss(g.Cause):
		text += "; its run had not started"
	case g.NotStarted:
		text = "its run did not start"
	case g.Failed && g.Cause == string(ending.Released):
		text = "its run failed"
	case g.Failed:
		text += " during its run"
	}
	if g.Reason != "" {
		text += ": " + output.Printable(g.Reason)
	}
	if g.Exit.Code != 0 || g.Exit.Signal != "" {
		text += fmt.Sprintf(", exit code %d", g.Exit.Code)
	}
	if g.Exit.Signal != "" {
		text += " after " + output.Printable(g.Exit.Signal)
	}
	return text
}

func causeText(cause string, g cluster.EndedGrant) string {
	switch ending.Cause(cause) {
	case ending.SessionClosed:
		return "its session was closed"
	case ending.MaxHold:
		return "it reached its maximum hold"
	case ending.Operator:
		return "revoked by " + cmp.Or(output.Printable(g.By), "an operator")
	case ending.Expired:
		if g.Silent > 0 {
			return fmt.Sprintf("its lease expired after %s without a renewal", output.Duration(g.Silent))
		}
		return "its lease expired"
	}
	return output.Printable(cause)
}
