//go:build linux || darwin

package supervise

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// Without PATH, as under env -i, commands are found where execvp(3) finds
// them; an empty PATH is the working directory.
func TestCommandsAreFoundWithoutAPath(t *testing.T) {
	dir := t.TempDir()
	if err := os.Symlink("/bin/true", filepath.Join(dir, "truth")); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	t.Setenv("PATH", "")
	find := func(name, want string, code int) {
		t.Helper()
		path, err := LookPath(name)
		if e, failed := errors.AsType[*ExecError](err); path != want || failed != (code != 0) || failed && e.Code != code {
			t.Errorf("%s: %q, %v; want %q", name, path, err, want)
		}
	}
	find("truth", "./truth", 0)
	find("true", "", codeNotFound)
	os.Unsetenv("PATH")
	find("truth", "", codeNotFound)
	find("true", "/bin/true", 0)
}
