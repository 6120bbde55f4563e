package pglock

import (
	"slices"
	"testing"
	"time"
)

// The pool kept only what the last second had needed, so each of a series of bursts logged in again.
func TestDemand(t *testing.T) {
	type period struct{ seconds, peak, keptAtEnd int }
	for name, periods := range map[string][]period{
		"idle":                 {{5, 0, 1}, {5, 1, 1}},
		"one burst":            {{5, 0, 1}, {1, 9, 9}, {1, 0, 2}, {2, 0, 1}},
		"one long burst":       {{4, 9, 9}, {1, 0, 2}, {2, 0, 1}},
		"more than the pool":   {{1, 25, mostConnections}},
		"recurring bursts":     slices.Concat([]period{{1, 9, 9}, {4, 0, 1}}, slices.Repeat([]period{{2, 9, 9}, {4, 0, 9}}, 10), []period{{25, 0, 9}, {1, 0, 1}}),
		"distant bursts":       slices.Repeat([]period{{1, 9, 9}, {3, 0, 1}, {57, 0, 1}}, 3),
		"bursts over a base":   {{1, 9, 9}, {4, 3, 3}, {1, 9, 9}, {29, 3, 9}, {1, 3, 3}},
		"a larger burst":       {{1, 4, 4}, {4, 0, 1}, {1, 9, 9}, {1, 0, 4}},
		"after the recurrence": {{1, 9, 9}, {4, 0, 1}, {1, 9, 9}, {60, 0, 1}, {1, 9, 9}, {3, 0, 1}},
	} {
		var d demand
		now := time.Now()
		for i, p := range periods {
			var kept int
			for range p.seconds {
				now = now.Add(time.Second)
				kept = d.sample(p.peak, now)
			}
			if kept != p.keptAtEnd {
				t.Errorf("%s: period %d ends with %d connections, want %d", name, i, kept, p.keptAtEnd)
			}
		}
	}
}
