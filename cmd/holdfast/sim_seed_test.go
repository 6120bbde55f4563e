//go:build integration

package main

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// runSim runs holdfast sim in a process of its own, to its end.
func runSim(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	p := newProgram(t, nil, append([]string{"sim"}, args...)...)
	_ = p.cmd.Run()
	return p.cmd.ProcessState.ExitCode(), p.stdout.String(), p.stderr.String()
}

// One seed is one world: in each process, and with and without a transcript,
// whose hash is the one that is printed.
func TestSimOneSeed(t *testing.T) {
	t.Parallel()
	code, first, stderr := runSim(t, "--seed", "3")
	if code != 0 || !strings.Contains(first, "seed 3: ") || !strings.Contains(first, "nothing was violated") || stderr != "" {
		t.Fatalf("code %d, stdout %q, stderr %q", code, first, stderr)
	}
	file := filepath.Join(t.TempDir(), "world.txt")
	if _, second, _ := runSim(t, "--seed", "0x3", "--transcript", file); second != first {
		t.Errorf("the second time %q, the first time %q", second, first)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(text)
	if want := fmt.Sprintf("%d lines and the hash %x\n", bytes.Count(text, []byte("\n")), sum[:8]); !strings.Contains(first, want) {
		t.Errorf("it prints %q, want %q", first, want)
	}
	if _, third, _ := runSim(t, "--seed", "3", "--transcript", "-", "--until", "2s"); !strings.Contains(third, " until 2s\n") || !strings.Contains(third, "starts at") || third == first {
		t.Errorf("until 2s, to standard output: %q", third)
	}
}
