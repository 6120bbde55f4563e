package backupcmd

import (
	"os"
	"path/filepath"
	"testing"
)

// A path that became a file meanwhile is not replaced.
func TestSettleReplacesNothingUnasked(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	from, to := filepath.Join(dir, "from"), filepath.Join(dir, "to")
	for path, text := range map[string]string{from: "new", to: "old"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	content := func() string { b, _ := os.ReadFile(to); return string(b) }
	if err := settle(from, to, false); err == nil || content() != "old" {
		t.Errorf("%v, there is %q", err, content())
	}
	if err := settle(from, to, true); err != nil || content() != "new" {
		t.Errorf("%v, there is %q", err, content())
	}
}
