package gcpolicy

import (
	"os"
	"runtime"
	"runtime/debug"
)

// startPercent lets the heap reach 12 MiB.
const startPercent = 300

// DelayFirstCollection spares a short command its only garbage collection. Initializing the
// program's packages nearly fills the 4 MiB at which Go would collect for the first time.
func DelayFirstCollection() {
	if os.Getenv("GOGC") != "" {
		return
	}
	usual := debug.SetGCPercent(startPercent)
	runtime.AddCleanup(new([32]byte), func(struct{}) {
		if chosen := debug.SetGCPercent(usual); chosen != startPercent {
			debug.SetGCPercent(chosen) // the command has set its own pace
		}
	}, struct{}{})
}
