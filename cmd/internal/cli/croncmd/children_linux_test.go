//go:build integration

package croncmd

import (
	"context"
	"os"
	"runtime"
	"syscall"
	"testing"
	"time"

	"holdfast/cmd/internal/cli/cronlink"
	"holdfast/internal/base/platform/proctable"
	"holdfast/internal/testkit/testutil"
)

// TestMain makes the test binary stand in for a run whose command succeeds.
func TestMain(m *testing.M) {
	if len(os.Args) < 2 || os.Args[1] != "run" {
		os.Exit(m.Run())
	}
	link, err := cronlink.Adopt()
	if err != nil {
		panic(err)
	}
	link.ReportStart()
	syscall.Exit(0) // the race detector would delay a usual exit by a second
}

type footprint struct{ heapBytes, goroutines, files, children int }

func measure(t *testing.T) footprint {
	runtime.GC()
	runtime.GC() // the first only moves pooled objects aside
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	files := testutil.Must(os.ReadDir("/proc/self/fd"))(t)
	return footprint{int(m.HeapAlloc), runtime.NumGoroutine(), len(files), len(proctable.Children(os.Getpid()))}
}

// The clock is virtual, but each occurrence has a real process and real pipes.
func TestNothingGrowsOverAThousandOccurrences(t *testing.T) {
	const warmUp, occurrences = 20, 1000
	_, processes := watchSignals(t.Context(), t.Logf)
	defer processes.close()
	processes.args = []string{"run"}
	var before, after footprint
	count := 0
	r := newReplica(t, "* * * * *")
	r.logf = func(string, ...any) {}
	r.start = func(ctx context.Context, s start) result {
		end := processes.run(ctx, s)
		if end != (result{hasStarted: true}) {
			t.Fatalf("occurrence %d: %+v", count, end)
		}
		switch count++; count {
		case warmUp:
			before = measure(t)
		case warmUp + occurrences:
			after = measure(t)
		}
		return end
	}
	begin := at("01-01 00:00:30")
	testutil.Check(t, r.serveBetween(begin, begin.Add((warmUp+occurrences)*time.Minute)))

	const slack = 48 << 10 // the runtime's own, such as for a new thread
	if count != warmUp+occurrences || after.heapBytes > before.heapBytes+slack ||
		after.goroutines > before.goroutines || after.files > before.files || after.children > 0 {
		t.Errorf("%d occurrences took the process from %+v to %+v", count, before, after)
	}
}
