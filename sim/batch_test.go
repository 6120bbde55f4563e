//go:build !race

package sim

// How many worlds the tests run.
const (
	batchWorlds = 20
	batchSame   = 2 // three times
)
