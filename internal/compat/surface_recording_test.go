//go:build integration

package compat

import (
	"os"
	"testing"
)

// Otherwise this code runs only for a release, whose files never change afterwards.
func TestSurfaceRecordingWritesWhatHasChanged(t *testing.T) {
	t.Chdir(t.TempDir())
	defer func(given string) { *record = given }(*record)
	for i, c := range []struct {
		released surface
		file     string
	}{
		{surface{"f requires a", "f takes a"}, "f requires a\nf takes a\n"},
		{surface{"f takes a", "g takes b"}, "-f requires a\ng takes b\n"},
		{surface{"f takes a", "g takes b"}, ""},
	} {
		r := releases[i]
		*record = string(r)
		check(t, os.MkdirAll(r.path(""), 0o700))
		c.released.verifyRelease(t, r, "sample")
		wantText(t, readFile(t, r.path(""), surfaceFile("sample")), c.file)
	}
}
