package compat

import (
	"archive/zip"
	"bytes"
	"flag"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
)

var record = flag.Bool("record", false, "write testdata; only for the script record")

var quiet = slog.New(slog.DiscardHandler)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// must(f())(t) is the result of f, or fails the test.
func must[T any](v T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		check(t, err)
		return v
	}
}

// fixture returns a file of testdata. With -record, write produces it first.
func fixture(t *testing.T, name string, write func() []byte) []byte {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *record {
		check(t, os.WriteFile(path, write(), 0o644))
	}
	return must(os.ReadFile(path))(t)
}

// fixtureDir is fixture for a directory. It returns a temporary copy.
func fixtureDir(t *testing.T, name string, write func(dir string)) string {
	t.Helper()
	data := fixture(t, name+".zip", func() []byte {
		dir := t.TempDir()
		write(dir)
		var b bytes.Buffer
		w := zip.NewWriter(&b)
		check(t, w.AddFS(os.DirFS(dir)))
		check(t, w.Close())
		return b.Bytes()
	})
	dir := t.TempDir()
	check(t, os.CopyFS(dir, must(zip.NewReader(bytes.NewReader(data), int64(len(data))))(t)))
	return dir
}
