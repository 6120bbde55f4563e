//go:build linux

package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"text/tabwriter"
	"time"
)

// A table is what one call of the program reports, over all its runs.
type table struct {
	of         map[string]*figures
	lines      []string
	violations []violation
	undecided  []string
}

// figures are those of one kind of fault.
type figures struct {
	gap, served []time.Duration
}

// longestGap is the longest time without a grant in the part of a run that a
// fault belongs to: from its beginning, or the last grant before it, until the
// next fault begins.
func longestGap(grants []int64, from, to int64) time.Duration {
	last, longest := from, int64(0)
	for _, at := range grants { // in their order
		if at <= from {
			continue
		}
		if at > to {
			break
		}
		longest = max(longest, at-last)
		last = at
	}
	return time.Duration(max(longest, to-last))
}

func (t *table) add(r *run) {
	if t.of == nil {
		t.of = map[string]*figures{}
	}
	slices.Sort(r.history.grants)
	for _, s := range r.strikes {
		f := t.of[s.kind]
		if f == nil {
			f = &figures{}
			t.of[s.kind] = f
		}
		f.gap = append(f.gap, longestGap(r.history.grants, s.from, s.next))
		f.served = append(f.served, s.served)
	}
	t.lines = append(t.lines,
		fmt.Sprintf("%d servers: %s; %d sessions' grants expired", r.settings.servers, r.operations(), r.watcher.expired),
		"  "+r.revokes(), "  "+r.sharedAndDecided())
	t.lines = append(t.lines, fmt.Sprintf("  at least %d writes accepted after each round of faults", r.leastProgress()), "  in the servers' logs: "+r.tells)
	t.violations = append(t.violations, r.judge.violations...)
	t.undecided = append(t.undecided, r.judge.undecided...)
}

func (t *table) print(w io.Writer) {
	ms := func(d time.Duration) string { return d.Round(10 * time.Millisecond).String() }
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "fault\ttimes\tlongest gap without a grant\tmedian\tlongest recovery")
	sum := 0
	for _, k := range slices.Sorted(maps.Keys(t.of)) {
		f := t.of[k]
		slices.Sort(f.gap)
		sum += len(f.gap)
		fmt.Fprintf(tw, "%s\t%d\t%s\t%s\t%s\n", k, len(f.gap), ms(f.gap[len(f.gap)-1]), ms(f.gap[len(f.gap)/2]), ms(slices.Max(f.served)))
	}
	fmt.Fprintf(tw, "all\t%d\t\t\t\n", sum)
	_ = tw.Flush()
	for _, l := range t.lines {
		fmt.Fprintln(w, l)
	}
	for _, u := range t.undecided {
		fmt.Fprintln(w, "undecided:", u)
	}
	seen := map[string]int{}
	for _, v := range t.violations {
		if seen[v.check]++; seen[v.check] <= 10 {
			fmt.Fprintf(w, "VIOLATION: %s: %s\n", v.check, v.what)
		}
	}
	for _, check := range slices.Sorted(maps.Keys(seen)) {
		fmt.Fprintf(w, "%6d × %s\n", seen[check], check)
	}
	fmt.Fprintf(w, "violations: %d\n", len(t.violations))
}

// verdict is an error if something was violated; without gates, if no data was damaged.
func (t *table) verdict(s settings) error {
	damage := []string{lateWrite, "lost update", "ledger", "readers"}
	switch {
	case s.gated && len(t.violations) > 0:
		return errors.New("violated")
	case !s.gated && !slices.ContainsFunc(t.violations, func(v violation) bool { return slices.Contains(damage, v.check) }):
		return fmt.Errorf("the checkers found none of %q, although gates were off and clients were paused", damage)
	}
	return nil
}
