package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"

	"holdfast"
	"holdfast/bench/internal/report"
)

// A pair is one resource and two ways to write to it.
type pair struct {
	gate    holdfast.Gate               // to arm with held; nil if the resource was opened armed
	plain   func(context.Context) error // without the gate, as a careful program does it
	guarded func(context.Context) error // the same write through the gate, with held
	slow    bool                        // a write takes so long that it is a turn by itself
}

// A side is how long the writes of one way took, sorted.
type side []time.Duration

type result struct {
	name           string
	plain, guarded side
}

// turn is how many writes one way has before the other has its turn, and warm
// how many turns are not counted.
const turn, warm = 10, 5

// measure writes in both ways in turn.
func measure(ctx context.Context, p pair, lasts time.Duration) (r result, err error) {
	began := time.Now()
	writes, turns := turn, 1
	if p.slow {
		writes, turns = 1, turn
	}
	for i := 0; i < warm+turns || time.Since(began) < lasts; i++ {
		if i == warm {
			r.plain, r.guarded = nil, nil
		}
		if r.plain, err = r.plain.write(ctx, writes, p.plain); err != nil {
			return r, fmt.Errorf("without the gate: %w", err)
		}
		if r.guarded, err = r.guarded.write(ctx, writes, p.guarded); err != nil {
			return r, fmt.Errorf("with the gate: %w", err)
		}
	}
	slices.Sort(r.plain)
	slices.Sort(r.guarded)
	return r, nil
}

func (s side) write(ctx context.Context, n int, write func(context.Context) error) (side, error) {
	for range n {
		began := time.Now()
		if err := write(ctx); err != nil {
			return s, err
		}
		s = append(s, time.Since(began))
	}
	return s, nil
}

func (s side) at(part float64) time.Duration { return s[int(part*float64(len(s)-1))] }

func (s side) perSecond() float64 {
	var all time.Duration
	for _, d := range s {
		all += d
	}
	return float64(len(s)) / all.Seconds()
}

// nameWidth makes the first column flush left in a table that is flush right.
const nameWidth = 33

// table prints the results. The ratio is that of the medians.
func table(out io.Writer, results []result) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(w, "%-*s\tplain p50\tp99\tper second\tguarded p50\tp99\tper second\tratio\t\n", nameWidth, "write to")
	for _, r := range results {
		plain, guarded := report.Median(r.plain), report.Median(r.guarded)
		fmt.Fprintf(w, "%-*s\t%v\t%v\t%.0f\t%v\t%v\t%.0f\t%.2f\t\n", nameWidth, r.name,
			short(plain), short(r.plain.at(0.99)), r.plain.perSecond(),
			short(guarded), short(r.guarded.at(0.99)), r.guarded.perSecond(),
			float64(guarded)/float64(plain))
	}
	return w.Flush()
}

// short is a duration with three digits or so.
func short(d time.Duration) time.Duration {
	unit := time.Nanosecond
	for d >= 1000*unit {
		unit *= 10
	}
	return d.Round(unit)
}
