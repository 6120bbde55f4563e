package report

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
)

var labels = map[string]string{
	Holdfast: "Holdfast", EtcdLeader: "etcd (leader only)", ZooKeeper: "ZooKeeper", Redis: "Redis", Baseline: "previous release",
}

func label(system string) string { return cmp.Or(labels[system], system) }

// Number formats v with three significant digits, or from 100 on as an integer
// with thousands separators.
func Number(v float64) string {
	if v < 100 {
		return strconv.FormatFloat(v, 'g', 3, 64)
	}
	s := strconv.FormatFloat(v, 'f', 0, 64)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// both formats two durations as multiples of unit, or returns "" if both are zero.
func both(a, b, unit time.Duration) string {
	if a == 0 && b == 0 {
		return ""
	}
	return Number(float64(a)/float64(unit)) + " / " + Number(float64(b)/float64(unit))
}

func (r Round) latency() string { return both(r.P50, r.P99, time.Millisecond) }
func (r Round) cpu() string     { return both(r.ClientCPU, r.ServerCPU, time.Microsecond) }

func (r Round) peak() string {
	if r.PeakBytes == 0 {
		return ""
	}
	return fmt.Sprintf("peak memory %d MB", r.PeakBytes/1e6)
}

func (r Round) value() string {
	if r.Error != "" {
		return "failed"
	}
	return Number(r.Value)
}

func (s Series) value() string {
	if len(s.Rounds) == 0 {
		return ""
	}
	return s.Median().value()
}

// comparison formats Holdfast's ratio to a peer, or returns "" if there is none.
func (r Row) comparison(peer string) string {
	ratio, ok := r.ratio(peer)
	switch {
	case !ok || peer == "" || peer == Holdfast:
		return ""
	case r.series(peer).Run != r.series(Holdfast).Run:
		return Number(ratio) + "× (separate runs)"
	}
	return Number(ratio) + "×"
}

// bestSetting returns the series in which a peer did best. Only etcd has two.
func (r Row) bestSetting(peer string) string {
	toLeader, measured := r.ratio(EtcdLeader)
	if peer != Etcd || !measured {
		return peer
	}
	toAll, _ := r.ratio(Etcd)
	isRate := strings.HasSuffix(r.Unit, "/s")
	if (isRate && toLeader < toAll) || (!isRate && toLeader > toAll) {
		return EtcdLeader
	}
	return Etcd
}

// verdict states the target and whether it is met, or returns "" if there is none.
func (r Row) verdict() string {
	t := r.Target
	ratio, ok := r.ratio(t.Peer)
	bound, met := "≥ "+Number(t.Min), ratio >= t.Min
	if t.Max > 0 {
		bound, met = "≤ "+Number(t.Max), ratio <= t.Max
	}
	if t.Peer != "" {
		bound += "× " + label(t.Peer)
	}
	switch {
	case t.Min == 0 && t.Max == 0:
		return ""
	case !ok:
		return bound + ": no result"
	case met:
		return bound + ": met"
	}
	return bound + ": missed"
}

// Text renders every figure for a terminal.
func (rs Results) Text() string {
	var b strings.Builder
	for _, r := range rs {
		fmt.Fprintf(&b, "\n%s: %s (%s)\n", r.Name, r.Title, r.Unit)
		w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
		fmt.Fprint(w, "  system\tmedian\trounds\tHoldfast's ratio\t")
		if slices.ContainsFunc(r.Series, func(s Series) bool { return s.Median().P99 > 0 }) {
			fmt.Fprint(w, "p50 / p99 ms\tclient / server CPU µs per pair\t")
		}
		for _, s := range r.Series {
			var rounds []string
			for _, round := range s.Rounds {
				rounds = append(rounds, round.value())
			}
			m := s.Median()
			note, _, _ := strings.Cut(cmp.Or(m.Error, m.Note, m.peak()), "\n")
			fmt.Fprintf(w, "\n  %s\t%s\t%s\t%s\t%s\t%s\t%s", label(s.System), m.value(), strings.Join(rounds, " "),
				r.comparison(s.System), m.latency(), m.cpu(), note)
		}
		fmt.Fprintln(w)
		_ = w.Flush() // a strings.Builder does not fail
		if v := r.verdict(); v != "" {
			fmt.Fprintf(&b, "  target %s\n", v)
		}
	}
	return b.String()
}

// Markdown renders the table for the manual: current figures beside the peers, without
// targets or earlier releases.
func (rs Results) Markdown() string {
	var b strings.Builder
	b.WriteString("| Workload | Holdfast | etcd | etcd (leader only) | Other | Ratio |\n")
	b.WriteString("|---|--:|--:|--:|---|--:|\n")
	for _, r := range rs {
		r.Series = slices.DeleteFunc(slices.Clone(r.Series), func(s Series) bool { return s.System == Baseline })
		var others []string
		for _, s := range r.Series {
			if s.System != Holdfast && s.System != Etcd && s.System != EtcdLeader {
				others = append(others, label(s.System)+" "+s.value())
			}
		}
		cells := []string{
			r.Title + " (" + r.Unit + ")", r.series(Holdfast).value(), r.series(Etcd).value(), r.series(EtcdLeader).value(),
			strings.Join(others, "; "), r.comparison(r.bestSetting(r.Target.Peer)),
		}
		fmt.Fprintf(&b, "| %s |\n", strings.Join(cells, " | "))
	}
	return b.String()
}
