//go:build planted

package main

import (
	"regexp"
	"strings"
	"testing"

	"holdfast/cmd/internal/cli/exit"
)

// A failure is shrunk, and the command that is printed replays it: the same
// violation at the same instant, in another process.
func TestPlantedFailureIsShrunkAndReplayed(t *testing.T) {
	t.Parallel()
	code, first, stderr := runSim(t, "--seeds", "30", "--plant", "B3-memory-kept")
	if code != exit.Failure || !strings.Contains(stderr, "a property was violated") {
		t.Fatalf("code %d, stdout %q, stderr %q", code, first, stderr)
	}
	shrunk := regexp.MustCompile(`shrunk from \d+ lines of transcript to \d+ in \d+ runs`).FindString(first)
	_, after, ok := strings.Cut(first, "replay it with:\n  holdfast sim ")
	violation := regexp.MustCompile(`\| .* VIOLATION .*\n`).FindString(first)
	if !ok || shrunk == "" || violation == "" || strings.Contains(first, "NONDETERMINISTIC") {
		t.Fatalf("no replay, or no violation: %s", first)
	}
	line, _, _ := strings.Cut(after, "\n")
	code, second, _ := runSim(t, strings.Fields(line)...)
	if code != exit.Failure || !strings.Contains(second, violation) {
		t.Errorf("%s: code %d, want %q in %s", line, code, violation, second)
	}
	// Without the bug nothing is violated.
	clean, _, _ := strings.Cut(line, " --plant")
	if code, stdout, _ := runSim(t, strings.Fields(clean)...); code != 0 {
		t.Errorf("%s: code %d, %s", clean, code, stdout)
	}
}

// A misspelled bug planted nothing, and the run reported that nothing was violated.
func TestUnknownPlantedBugIsRefused(t *testing.T) {
	t.Parallel()
	code, _, stderr := runSim(t, "--seed", "1", "--plant", "B3-typo")
	if code != exit.Usage || !strings.Contains(stderr, `no bug "B3-typo"`) {
		t.Errorf("code %d, stderr %q", code, stderr)
	}
}
