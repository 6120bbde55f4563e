// Package firstgc spares a short command its only garbage collection. Import it for that effect.
//
// Initializing the program's packages nearly fills the 4 MiB at which Go would collect for the first
// time, and with several processors it often does. So main would be too late. Go initializes a
// package once its imports are done, so this one must keep to the few that it has.
package firstgc

import (
	"os"
	"runtime"
	"runtime/debug"
)

// startPercent lets the heap reach 12 MiB.
const startPercent = 300

func init() {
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
