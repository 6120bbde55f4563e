//go:build integration

package main

import (
	"errors"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"holdfast/internal/testkit/mariatest"
)

func init() { withServers = mariatest.Main }

var buildPlain = sync.OnceValues(func() (path string, err error) {
	path = filepath.Join(plainDir, "holdfast")
	if out, err := exec.Command("go", "build", "-o", path, "holdfast/cmd/holdfast").CombinedOutput(); err != nil {
		return "", errors.Join(err, errors.New(string(out)))
	}
	return path, nil
})

// plainBinary is the path of holdfast without the race detector. Clusters of
// three and five nodes with it would take ten times the processor, which two
// cores do not have; make soak runs them so. (Package server has its own tests of
// several nodes, always with the detector.)
func plainBinary(t *testing.T) string {
	t.Helper()
	path, err := buildPlain()
	if err != nil {
		t.Fatal(err)
	}
	return path
}
