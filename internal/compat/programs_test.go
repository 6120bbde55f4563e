//go:build integration

package compat

import (
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// runnable returns the releases whose programs the tests run. The required tier builds only the newest.
func runnable() []release {
	if os.Getenv("HOLDFAST_TEST_TIER") == "required" {
		return releases[len(releases)-1:]
	}
	return releases
}

// eachProgram is eachRelease for a test that runs the release's programs.
func eachProgram(t *testing.T, test func(*testing.T, release)) { releases[0].programsFrom(t, test) }

// programsFrom is andLater for a test that runs the release's programs.
func (r release) programsFrom(t *testing.T, test func(*testing.T, release)) {
	for _, later := range runnable() {
		if later.has(r) {
			t.Run(string(later), func(t *testing.T) { test(t, later) })
		}
	}
}

// binary returns the release's holdfast command.
func (r release) binary(t *testing.T) string { return r.programs(t).holdfast }

// releasePrograms has the paths of the programs that are built from a release.
type releasePrograms struct{ holdfast, gateWriter string }

// programs builds them unoptimized to save time, and keeps them in bin/releases.
func (r release) programs(t *testing.T) releasePrograms {
	if !slices.Contains(runnable(), r) {
		t.Fatalf("the required tier does not build %s: list this test in internal/tools/testrun/tiers.txt", r)
	}
	dir := must(filepath.Abs(filepath.Join(root, "bin", "releases", string(r))))(t)
	writer := readFile(t, "testdata/gatewriter", "main.go")
	p := releasePrograms{dir + "/holdfast", fmt.Sprintf("%s/gatewriter-%08x", dir, crc32.ChecksumIEEE([]byte(writer)))}
	tree := ""
	for binary, source := range map[string]string{p.holdfast: "./cmd/holdfast", p.gateWriter: "./gatewriter"} {
		if _, err := os.Stat(binary); err == nil {
			continue
		}
		if tree == "" {
			tree = t.TempDir()
			run(t, run(t, nil, "git", "-C", root, "archive", string(r)), "tar", "-x", "-C", tree)
			check(t, os.CopyFS(tree+"/gatewriter", os.DirFS("testdata/gatewriter")))
		}
		partial := fmt.Sprint(binary, ".", os.Getpid())
		run(t, nil, "go", "-C", tree, "build", "-trimpath", "-buildvcs=false", "-gcflags=holdfast/...=-N -l -dwarf=false", "-ldflags=-w", "-o", partial, source)
		check(t, os.Rename(partial, binary))
	}
	return p
}

// TestReleasesBuild lets a run compile the releases before it starts any test in real time.
func TestReleasesBuild(t *testing.T) {
	eachProgram(t, func(t *testing.T, r release) {
		if out := string(run(t, nil, r.binary(t), "--help")); !strings.Contains(out, "serve") {
			t.Errorf("the help lacks the serve command:\n%s", out)
		}
	})
}
