//go:build integration

package compat

import (
	"database/sql"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"holdfast/internal/testkit/testbin"
)

// TestReleasedGoExamples runs the code of the last release's Go guide, and the examples of its
// packages, with the current library and server.
func TestReleasedGoExamples(t *testing.T) {
	servers := startMembers(t, testbin.Holdfast(t), false).Endpoints()
	withLastRelease(t, func(t *testing.T, r release) {
		module := r.examplesModule(t)
		out := string(run(t, nil, "go", "-C", module, "test", "-vet=off", "-v", "./..."))
		for _, name := range []string{"TestJobSurvivesLosingItsLock", "TestGuideShutdown", "Example"} {
			if !strings.Contains(out, "--- PASS: "+name) {
				t.Errorf("%s did not run:\n%s", name, out)
			}
		}

		pages := readFile(t, module, "README.md") + readFile(t, module, "docs/clients/go.md")
		program := regexp.MustCompile("(?s)```go\n(package main\n.*?)```").FindStringSubmatch(pages)
		if program == nil {
			t.Fatal("the release's pages have no whole program")
		}
		writeFiles(t, module, map[string]string{"main.go": strings.ReplaceAll(program[1], "127.0.0.1:7433", servers)})
		run(t, nil, "env", "HOLDFAST_SERVER="+servers, "go", "-C", module, "run", "main.go")
		wantInvoiceRow(t, filepath.Join(module, "shop.db"))
	})
}

func wantInvoiceRow(t *testing.T, file string) {
	db := must(sql.Open("sqlite", file))(t)
	defer db.Close()
	var eur int
	check(t, db.QueryRowContext(t.Context(), "SELECT eur FROM invoice WHERE id = 4711").Scan(&eur))
	if eur != 250 {
		t.Errorf("the program wrote an invoice of %d EUR", eur)
	}
}

var exampleFile = regexp.MustCompile(`^(README\.md|docs/clients/go\.md|examples/guide.*_test\.go|(.*/)?example[^/]*_test\.go)$`)

// examplesModule returns a module that has only the release's examples, and depends on this tree.
func (r release) examplesModule(t *testing.T) string {
	dir := t.TempDir()
	tree := testbin.ReleasedTree(t, string(r))
	check(t, fs.WalkDir(os.DirFS(tree), ".", func(path string, _ fs.DirEntry, err error) error {
		// The adaptors are separate modules, and the S3 examples need the other tests of their package.
		if path == "adaptor" || path == "gate/s3gate" {
			return fs.SkipDir
		}
		if exampleFile.MatchString(path) {
			check(t, os.MkdirAll(filepath.Join(dir, filepath.Dir(path)), 0o700))
			writeFiles(t, dir, map[string]string{path: readFile(t, tree, path)})
		}
		return err
	}))
	writeFiles(t, dir, map[string]string{
		"go.mod": readFile(t, root, "go.mod"),
		"go.sum": readFile(t, root, "go.sum"),
		// In the release, another test file of this package imports the driver.
		"idempotency/driver_test.go": `package idempotency_test; import _ "modernc.org/sqlite"`,
	})
	// A path below holdfast lets the guide's tests import the internal test helpers.
	run(t, nil, "go", "-C", dir, "mod", "edit", "-module=holdfast/released",
		"-require=holdfast@v0.0.0", "-replace=holdfast="+must(filepath.Abs(root))(t))
	return dir
}
