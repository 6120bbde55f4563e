// Package testbin builds the executables that tests run.
package testbin

import (
	"bytes"
	"fmt"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"testing"
)

// HoldfastPackage is the import path of the holdfast command.
const HoldfastPackage = "holdfast/cmd/holdfast"

// Build writes the executable of a main package of the root module to dir and returns its path.
func Build(dir, pkg string) (string, error) {
	file := filepath.Join(dir, path.Base(pkg))
	root, err := moduleRoot()
	if err != nil {
		return "", err
	}
	// Unlike go build, go run keeps the executable in the build cache, so all test packages
	// share one link step. With -exec it runs "cp <executable> <file>" in its place.
	if out, err := exec.Command("go", "-C", root, "run", "-exec", "cp", pkg, file).CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w\n%s", pkg, err, out)
	}
	return file, nil
}

// Holdfast returns the path of a holdfast executable that is removed when the test ends.
func Holdfast(t testing.TB) string {
	t.Helper()
	file, err := Build(t.TempDir(), HoldfastPackage)
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// Tool builds a tool that internal/tools/go.mod lists, and returns its path in the build cache.
func Tool(name string) (string, error) {
	root, err := moduleRoot()
	if err != nil {
		return "", err
	}
	return goOutput("-C", filepath.Join(root, "internal", "tools"), "tool", "-n", name)
}

// moduleRoot finds the root module, also from the tests of a module that requires it.
func moduleRoot() (string, error) { return goOutput("list", "-m", "-f", "{{.Dir}}", "holdfast") }

func goOutput(args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.Command("go", args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%v: %w\n%s", cmd, err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}
