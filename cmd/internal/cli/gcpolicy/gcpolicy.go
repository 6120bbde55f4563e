// Package gcpolicy paces the garbage collector of a server process. Go's default lets
// the heap double, which collects a small state far too often and wastes memory
// beside a large one. Setting GOGC turns the policy off; a memory limit still applies.
//
// The heap may grow by 50% between collections under load and while the state loads, and
// by as little as 10% when the server is quiet, if that still leaves about a minute between
// collections. It may always grow by 24 MiB. After a burst of load, spare memory is
// returned to the system.
package gcpolicy

import (
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
)

const (
	// The heap may grow by the larger of these before it is collected.
	minGrowth  = 24 << 20
	minPercent = 50
	// idlePercent replaces minPercent while the server allocates little.
	idlePercent = 10
	// runtimeMinHeap is the heap that the runtime scales instead of a smaller one.
	runtimeMinHeap = 4 << 20

	liveBytes = "/gc/heap/live:bytes"
)

var (
	started sync.Once
	loading atomic.Bool
	// reduction is how far the growth is below minPercent at present.
	reduction atomic.Int64
)

// Start puts the policy in effect for the life of the process. Call loaded when the
// server has read its state. Loading has the same pace as any other work, so that a
// restart fits into the memory in which the server ran.
func Start() (loaded func()) {
	if os.Getenv("GOGC") != "" {
		return func() {}
	}
	loading.Store(true)
	started.Do(run)
	return func() {
		loading.Store(false)
		go debug.FreeOSMemory()
	}
}

func run() {
	adjustAfterEachCycle()
	go releaseAfterBursts()
}

func adjust() { debug.SetGCPercent(percent(read(liveBytes))) }

func adjustAfterEachCycle() {
	adjust()
	runtime.AddCleanup(new([32]byte), func(struct{}) { adjustAfterEachCycle() }, struct{}{})
}

func percent(live uint64) int {
	return max(minPercent-int(reduction.Load()), int(100*minGrowth/max(live, runtimeMinHeap)))
}
