package main

import (
	"fmt"
	"os"
	"path/filepath"
)

// racesOfPrograms runs the tests, and fails if the race detector has seen a
// race in any program that they started: most of these are killed, so that no
// exit code tells, or what they say is for somebody else.
func racesOfPrograms(run func() int) int {
	dir, err := os.MkdirTemp("", "holdfast-races-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	plainDir = dir
	os.Setenv("GORACE", os.Getenv("GORACE")+" log_path="+filepath.Join(dir, "race"))
	code := run()
	reports, _ := filepath.Glob(filepath.Join(dir, "race.*"))
	for _, path := range reports {
		fmt.Fprintf(os.Stderr, "a race in a program that a test started:\n%s\n", readFile(path))
		code = max(code, 1)
	}
	return code
}

// plainDir is where plainBinary builds.
var plainDir string
