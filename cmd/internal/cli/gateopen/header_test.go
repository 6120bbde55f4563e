package gateopen

import (
	"os"
	"path/filepath"
	"testing"

	"holdfast/internal/testkit/testutil"
)

// An election arms its gates for months, and a secret's file is empty or missing for a moment while it is replaced.
func TestHeaderFileFollowsARotation(t *testing.T) {
	var file headerFile
	path := filepath.Join(t.TempDir(), "header")
	for _, step := range []struct{ text, want string }{{"Key: a", "a"}, {"", "a"}, {"Key: b", "b"}, {"missing", "b"}, {"Key: c", "c"}} {
		testutil.Check(t, os.WriteFile(path, []byte(step.text), 0o600))
		if step.text == "missing" {
			testutil.Check(t, os.Remove(path))
		}
		if got := testutil.Must(file.read(path))(t).Get("Key"); got != step.want {
			t.Errorf("with %q in the file: got %q, want %q", step.text, got, step.want)
		}
	}
}
