package testbin

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Released returns the path of the holdfast command of a released commit.
func Released(t testing.TB, commit string) string {
	t.Helper()
	return ReleasedProgram(t, commit, "holdfast", "cmd/holdfast", nil)
}

// ReleasedProgram builds a folder of a released commit, to which it first adds any files.
// It builds unoptimized to save time, and keeps the program in bin/releases under name.
func ReleasedProgram(t testing.TB, commit, name, folder string, files fs.FS) string {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	root, err := Root()
	check(err)
	program := filepath.Join(root, "bin", "releases", commit, name)
	if _, err := os.Stat(program); err == nil {
		return program
	}
	tree := t.TempDir()
	archive := filepath.Join(tree, "release.tar")
	check(run("git", "-C", root, "archive", "-o", archive, commit))
	check(run("tar", "-xf", archive, "-C", tree))
	if files != nil {
		check(os.CopyFS(filepath.Join(tree, folder), files))
	}
	// Other tests may be building the same program.
	partial := fmt.Sprint(program, ".", os.Getpid(), ".", filepath.Base(filepath.Dir(tree)))
	check(run("go", "-C", tree, "build", "-trimpath", "-buildvcs=false", "-gcflags=holdfast/...=-N -l -dwarf=false", "-ldflags=-w", "-o", partial, "./"+folder))
	check(os.Rename(partial, program))
	return program
}

func run(name string, args ...string) error {
	cmd := exec.Command(name, args...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%v: %w\n%s", cmd, err, out)
	}
	return nil
}

// Installed returns the absolute path of something that make deps installs in the repository.
func Installed(t testing.TB, path string) string {
	t.Helper()
	root, err := Root()
	if err == nil {
		path = filepath.Join(root, path)
		_, err = os.Stat(path)
	}
	if err != nil {
		t.Fatalf("%v: run make deps", err)
	}
	return path
}
