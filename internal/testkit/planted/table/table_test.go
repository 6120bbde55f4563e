package table

import (
	"go/format"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// If this fails after a change to a function, update that bug's entry in this directory.
func TestTableMatchesTheSource(t *testing.T) {
	repository := os.DirFS("../../../..")
	bugs, err := Load()
	if err != nil {
		t.Fatal(err)
	}
	copies, err := Apply(repository, bugs)
	if err != nil {
		t.Fatal(err)
	}
	for path, text := range copies {
		if _, err := format.Source([]byte(text)); err != nil {
			t.Errorf("%s with its bugs: %v", path, err)
		}
	}
	for _, b := range bugs {
		if b.Test != "" && !hasTest(repository, b.TestDir, b.Test) {
			t.Errorf("%s: %s has no %s", b.Name, b.TestDir, b.Test)
		}
	}
}

func hasTest(repository fs.FS, dir, name string) bool {
	name, _, _ = strings.Cut(name, "/")
	paths, _ := fs.Glob(repository, dir+"/*_test.go")
	return slices.ContainsFunc(paths, func(path string) bool {
		text, err := fs.ReadFile(repository, path)
		return err == nil && strings.Contains(string(text), "func "+name+"(")
	})
}

func TestBadEntriesAreRefused(t *testing.T) {
	const bug = "bug A1-x: wrong\n"
	const edit = bug + "in a.go f\n"
	for _, c := range []struct{ entry, want string }{
		{edit + "- gone()", "0 matches"},
		{edit + "- elsewhere()", "0 matches"},
		{edit + "- twice()", "2 matches"},
		{edit + "- once()\n- once()", "a.txt:4: each edit needs its own"},
		{edit + "before once()", "unknown keyword"},
		{edit + bug, "listed twice"},
		{bug + "in a.go renamed\n+ return", "0 matches"},
		{bug + "in moved.go f\n+ return", "does not exist"},
		{bug + "in a.go\n- once", "needs a test"},
		{bug + "test . TestX\nin a.go\n- twice", "2 matches"},
		{bug + "test . TestX\nin a.go\n- once\nin a.go\n- once", "0 matches"},
		{bug + "test . TestX\nin a.go\nafter once", `no "after"`},
		{bug + "+ return", `want an "in" line`},
		{bug + "test TestX", "want a directory"},
		{bug, "needs a description and an edit"},
		{"in a.go f", `want a "bug" line`},
	} {
		dir := fstest.MapFS{
			"a.txt": {Data: []byte(c.entry)},
			"a.go":  {Data: []byte("package a; func f() { once(); twice(); twice() }; func g() { elsewhere() }")},
		}
		bugs, err := load(dir)
		if err == nil {
			_, err = Apply(dir, bugs)
		}
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: got %v, want %q", c.entry, err, c.want)
		}
	}
}
