// Package testbin builds the executables that tests run.
package testbin

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
)

// HoldfastPackage is the import path of the holdfast command.
const HoldfastPackage = "holdfast/cmd/holdfast"

// Build writes the executable of a main package of the root module to dir and returns its path.
func Build(dir, pkg string, flags ...string) (string, error) {
	file := filepath.Join(dir, path.Base(pkg))
	root, err := Root()
	if err != nil {
		return "", err
	}
	// Unlike go build, go run keeps the executable in the build cache, so all test packages
	// share one link step. With -exec it runs "cp <executable> <file>" in its place.
	args := slices.Concat([]string{"-C", root, "run", "-exec", "cp"}, flags, []string{pkg, file})
	if out, err := exec.Command("go", args...).CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w\n%s", pkg, err, out)
	}
	return file, nil
}

// Holdfast returns the path of a holdfast executable that is removed when the test ends.
func Holdfast(t testing.TB, flags ...string) string {
	t.Helper()
	file, err := Build(t.TempDir(), HoldfastPackage, flags...)
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// HoldfastLikeTest is [Holdfast] with the race detector if the running test has it.
func HoldfastLikeTest(t testing.TB) string {
	t.Helper()
	info, _ := debug.ReadBuildInfo()
	if slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		return Holdfast(t, "-race")
	}
	return Holdfast(t)
}

// Tool builds a main package in the module internal/tools, and returns its path in the build
// cache. It avoids go tool, which ignores the compiler flags in GOFLAGS and would therefore
// compile the standard library and every dependency a second time.
func Tool(pkg string) (string, error) {
	root, err := Root()
	if err != nil {
		return "", err
	}
	args := []string{"-C", filepath.Join(root, "internal", "tools"), "run", "-exec", "echo", pkg}
	file, err := goOutput(args...)
	if err != nil {
		return "", err
	}
	if _, err := os.Stat(file); err != nil {
		return goOutput(args...) // the run that links the executable uses a temporary copy
	}
	return file, nil
}

// Root returns the folder of the root module, also from the tests of a module that requires it.
func Root() (string, error) { return goOutput("list", "-m", "-f", "{{.Dir}}", "holdfast") }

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
