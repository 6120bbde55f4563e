//go:build integration && linux

package conformance

import (
	"os"
	"path/filepath"
	"testing"

	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/testbin"
)

// releasedLanguages builds the adapters of the last release, in the order of languages.
func releasedLanguages(t *testing.T) []language {
	tree := testbin.ReleasedCopy(t, testbin.LastRelease(t))
	run := func(args ...string) { check(t, (&proc.Program{Args: args}).Run()) }
	clients := tree + "/clients"
	check(t, os.Symlink(must(filepath.Abs("../node/node_modules"))(t), clients+"/node/node_modules"))
	run("go", "-C", tree, "test", "-c", "-tags", "integration", "-trimpath", "-o", "adapter", "./clients/conformance")
	run("npm", "--prefix", clients+"/node", "run", "build", "--", "--no-types")
	run("mvn", "--batch-mode", "--quiet", "--file", clients+"/java/pom.xml", "-Dmaven.test.skip=true", "-pl", "conformance", "-am", "package")
	inPython := func(api string) []string {
		return []string{"env", "PYTHONPATH=" + clients + "/python/src", python, clients + "/conformance/adapters/adapter.py", api}
	}
	return []language{
		{name: "go", command: []string{tree + "/adapter"}},
		{name: "python-sync", json: true, prepare: findPython, command: inPython("sync")},
		{name: "python-async", json: true, prepare: findPython, command: inPython("async")},
		{name: "node", json: true, command: []string{"node", clients + "/conformance/adapters/adapter.mjs"}},
		{name: "java", json: true, command: []string{"java", "-cp", clients + "/java/conformance/target/adapter.jar", "holdfast.conformance.Adapter"}},
	}
}
