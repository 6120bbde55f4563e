// Package testbin builds the executables that tests run.
package testbin

import (
	"fmt"
	"os/exec"
	"path"
	"path/filepath"
	"testing"
)

// HoldfastPackage is the import path of the holdfast command.
const HoldfastPackage = "holdfast/cmd/holdfast"

// Build writes the executable of a main package to dir and returns its path.
func Build(dir, pkg string) (string, error) {
	file := filepath.Join(dir, path.Base(pkg))
	// Unlike go build, go run keeps the executable in the build cache, so all test packages
	// share one link step. With -exec it runs "cp <executable> <file>" in its place.
	if out, err := exec.Command("go", "run", "-exec", "cp", pkg, file).CombinedOutput(); err != nil {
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
