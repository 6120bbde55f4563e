package pgtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testutil"
)

const (
	// newestMajor is the newest release that conda-forge has. tools/deps.mk installs it.
	newestMajor = "18"
	// onNewest is set in the process that repeats the tests.
	onNewest = "HOLDFAST_TEST_ON_NEWEST_POSTGRESQL"
)

// RepeatOnNewest runs some tests of this binary again, in a process whose servers are the newest
// PostgreSQL. All other tests use the system's. It fails unless each of the tests passes.
func RepeatOnNewest(t *testing.T, tests ...string) {
	if os.Getenv(onNewest) != "" {
		requireNewest(t)
		return
	}
	t.Parallel()
	programs := filepath.Join(readablePrefix(t), "bin")
	tests = append(tests, t.Name())
	run := "-test.run=^(" + strings.Join(tests, "|") + ")$"
	cmd := exec.CommandContext(t.Context(), testutil.Must(os.Executable())(t), run, "-test.v", "-test.timeout=20m")
	cmd.Env = append(os.Environ(), onNewest+"=1", "PATH="+programs+string(os.PathListSeparator)+os.Getenv("PATH"))
	output, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("on PostgreSQL %s: %v\n%s", newestMajor, err, output)
	}
	for _, name := range tests {
		if !strings.Contains(string(output), "--- PASS: "+name+" (") {
			t.Errorf("%s did not run", name)
		}
	}
}

func requireNewest(t *testing.T) {
	var version string
	db := testutil.OpenDB(t, "pgx", Shared(t).DSN("postgres"))
	testutil.Check(t, db.QueryRow(`SHOW server_version`).Scan(&version))
	if !strings.HasPrefix(version, newestMajor+".") {
		t.Errorf("the server is PostgreSQL %s, want %s", version, newestMajor)
	}
}

// readablePrefix returns the installation, or a copy if the server's account could not reach it.
// Root runs servers as another user, and its repository may be in a private directory.
func readablePrefix(t *testing.T) string {
	prefix := testutil.Must(filepath.EvalSymlinks(testbin.Installed(t, "bin/postgres"+newestMajor)))(t)
	if os.Getuid() != 0 || isPublic(t, prefix) {
		return prefix
	}
	dir := testutil.Must(os.MkdirTemp("", "pgtest-"))(t)
	t.Cleanup(func() { testutil.Check(t, os.RemoveAll(dir)) })
	testutil.Check(t, os.Chmod(dir, 0o755))
	testutil.Check(t, os.CopyFS(dir, os.DirFS(prefix)))
	return dir
}

// isPublic reports whether every user may enter a directory.
func isPublic(t *testing.T, dir string) bool {
	if testutil.Must(os.Stat(dir))(t).Mode()&0o001 == 0 {
		return false
	}
	return dir == filepath.Dir(dir) || isPublic(t, filepath.Dir(dir))
}
