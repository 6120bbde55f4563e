//go:build integration

package main

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"holdfast/internal/testkit/testbin"
)

// Every run initializes all packages of the executable, so they have a budget. A library that needs
// more must be set up on first use. They make about 15,000 allocations.
const maxInitAllocations = 16_000

// Go first collects at a heap of about 3 MiB, which includes each processor's spare room.
const maxBytesBeforeDelay = 1536 << 10

// Only main delayed the first collection. That often began during the initialization, and the more
// often the more packages there were.
func TestStartStaysWithinItsBudget(t *testing.T) {
	t.Parallel()
	cmd := exec.CommandContext(t.Context(), testbin.Holdfast(t), "version")
	cmd.Env = []string{"GODEBUG=inittrace=1"}
	trace, err := cmd.CombinedOutput()
	noError(t, err)
	var allBytes, allAllocations, bytesBeforeDelay int
	for line := range strings.Lines(string(trace)) {
		var name string
		var at, took float64
		var bytes, allocations int
		const format = "init %s @%f ms, %f ms clock, %d bytes, %d allocs"
		if _, err := fmt.Sscanf(line, format, &name, &at, &took, &bytes, &allocations); err != nil {
			continue
		}
		allBytes += bytes
		allAllocations += allocations
		if strings.HasSuffix(name, "/firstgc") {
			bytesBeforeDelay = allBytes
		}
	}
	if bytesBeforeDelay == 0 || bytesBeforeDelay > maxBytesBeforeDelay {
		t.Errorf("the first collection is not delayed within the first %d bytes:\n%s", maxBytesBeforeDelay, trace)
	}
	if allAllocations > maxInitAllocations {
		t.Errorf("initialization makes %d allocations, want at most %d:\n%s", allAllocations, maxInitAllocations, trace)
	}
}
