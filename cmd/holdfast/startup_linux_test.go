package main

import (
	"os/exec"
	"strings"
	"testing"
)

func traceStart(t *testing.T, setting string, args ...string) string {
	cmd := exec.CommandContext(t.Context(), binary(t), args...)
	cmd.Env = []string{binaryVariable + "=1", "GODEBUG=" + setting}
	trace, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, trace)
	}
	return string(trace)
}

// One more import in package stub can move it behind the libraries, which every run then
// initializes once more.
func TestStubStartsBeforeTheLibraries(t *testing.T) {
	t.Parallel()
	before, _, found := strings.Cut(traceStart(t, "inittrace=1", "version"), "init holdfast/cmd/internal/cli/supervise/stub ")
	if !found || strings.Contains(before, "protobuf") {
		t.Errorf("the stub is not among the first packages:\n%s", before)
	}
}

// A regular expression in package supervise made each run initialize a further 36 packages, and
// path/filepath a further 21.
func TestGuardianStartsBeforeTheParsers(t *testing.T) {
	t.Parallel()
	before, _, found := strings.Cut(traceStart(t, "inittrace=1", "version"), "init holdfast/cmd/internal/cli/supervise ")
	if !found || strings.Contains(before, "yaml") || strings.Contains(before, "holdfastv1") {
		t.Errorf("the guardian starts late:\n%s", before)
	}
}
