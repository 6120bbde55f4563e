//go:build integration

package main

import (
	"sync"
	"testing"

	"holdfast/internal/testkit/mariatest"
	"holdfast/internal/testkit/testbin"
)

func init() { withServers = mariatest.Main }

var buildPlain = sync.OnceValues(func() (string, error) { return testbin.Build(plainDir, testbin.HoldfastPackage) })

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
