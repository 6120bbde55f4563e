package main

import (
	"os/exec"
	"strings"
	"testing"
)

// A burst of commands starves the host unless they yield before they initialize their libraries.
// One more import in package hostload can move it behind those.
func TestCommandsYieldBeforeLibrariesAreInitialized(t *testing.T) {
	t.Parallel()
	cmd := exec.CommandContext(t.Context(), binary(t), "version")
	cmd.Env = []string{binaryVariable + "=1", "GODEBUG=inittrace=1"}
	trace, err := cmd.CombinedOutput()
	before, after, found := strings.Cut(string(trace), "init holdfast/cmd/internal/cli/hostload ")
	if err != nil || !found || 5*strings.Count(before, "\n") > strings.Count(after, "\n") {
		t.Errorf("hostload is not among the first packages (%v):\n%s", err, before)
	}
}
