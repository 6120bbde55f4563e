//go:build planted

package bugs

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"holdfast/internal/testkit/planted/table"
	"holdfast/internal/testkit/testutil"
)

// installedFolders have what make deps has installed. A copy of the repository links to them.
var installedFolders = []string{"bin", "node_modules", ".venv"}

// copyWith returns a copy of the repository that has a text bug. Go's overlays do not reach other languages' tools.
func copyWith(t *testing.T, root string, b table.Bug) string {
	dir := t.TempDir()
	create := func(name string, write func(target string) error) {
		target := filepath.Join(dir, name)
		testutil.Check(t, os.MkdirAll(filepath.Dir(target), 0o755))
		testutil.Check(t, write(target))
	}
	edited := testutil.Must(table.ApplyText(os.DirFS(root), b))(t)
	for _, name := range listFiles(t, root, "--cached") {
		content, err := os.ReadFile(filepath.Join(root, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue // its deletion is not committed yet
		}
		testutil.Check(t, err)
		if text, isEdited := edited[name]; isEdited {
			content = []byte(text)
		}
		mode := testutil.Must(os.Stat(filepath.Join(root, name)))(t).Mode()
		create(name, func(target string) error { return os.WriteFile(target, content, mode) })
	}
	for _, name := range append(listFiles(t, root, "--ignored", "--directory"), ".git") {
		if name == ".git" || slices.Contains(installedFolders, path.Base(name)) {
			create(name, func(target string) error { return os.Symlink(filepath.Join(root, name), target) })
		}
	}
	return dir
}

// listFiles returns the result of git ls-files --others with further flags.
func listFiles(t *testing.T, root string, flags ...string) []string {
	args := slices.Concat([]string{"-C", root, "ls-files", "-z", "--others", "--exclude-standard"}, flags)
	names := testutil.Must(exec.CommandContext(t.Context(), "git", args...).Output())(t)
	return strings.Split(strings.TrimSuffix(string(names), "\x00"), "\x00")
}
