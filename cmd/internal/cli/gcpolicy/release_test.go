package gcpolicy

import (
	"runtime"
	"testing"
	"time"

	"holdfast/internal/testkit/testwait"
)

func TestMemoryIsReleasedAfterABurst(t *testing.T) {
	started.Do(run)
	const forced = "/gc/cycles/forced:gc-cycles"
	before := read(forced)
	for range 200 {
		runtime.KeepAlive(make([]byte, 1<<20))
	}
	testwait.Until(t, "a small heap", func() bool {
		return read(forced) > before && read("/memory/classes/heap/free:bytes")+read("/memory/classes/heap/objects:bytes") < minGrowth/2
	})
}

// A forced collection of a large heap stalls a busy server for seconds.
func TestNothingIsReleasedDuringABurst(t *testing.T) {
	const live = 300 << 20
	var b bursts
	for _, phase := range []struct {
		name      string
		intervals int
		cpu       time.Duration
		allocated uint64
		releases  int
		idle      bool
	}{
		{"load", 20, interval, 10 << 20, 0, false},
		{"snapshot", 20, interval / 4, 0, 0, false},
		{"slow sync", 2, 0, 0, 0, false},
		{"more load", 1, interval, 10 << 20, 0, false},
		{"keepalives", 200, interval / 10, 1 << 20, 1, true},
		{"idle collection", 5, interval, 1 << 20, 0, true},
		{"next burst", 1, interval, 10 << 20, 0, false},
	} {
		releases := 0
		for range phase.intervals {
			if b.observe(phase.cpu, phase.allocated, live, phase.name == "snapshot") {
				releases++
			}
		}
		if releases != phase.releases || b.idle != phase.idle {
			t.Errorf("%s: %d releases, idle %v", phase.name, releases, b.idle)
		}
	}
}

// A light load passed for idle time, and a large heap was then collected every few seconds.
func TestLightLoadIsNotCollectedOften(t *testing.T) {
	const live = 300 << 20
	for allocated, want := range map[uint64]int{0: idlePercent, 200 << 10: idlePercent, 400 << 10: 30, 2 << 20: minPercent} {
		var b bursts
		for range 100 {
			b.observe(interval/10, allocated, live, false)
		}
		if got := b.growth(live); got != want {
			t.Errorf("%d bytes in an interval: the heap may grow by %d%%, want %d%%", allocated, got, want)
		}
	}
	var b bursts
	for i := range 1000 {
		if b.observe(interval/10, uint64(live/128-50<<10+i/20%2*100<<10), live, false) {
			t.Fatal("a load around the quiet level forced a collection")
		}
	}
}
