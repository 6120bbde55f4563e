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
	// newestMajor is the newest release that conda-forge has. tools/dev/require-postgres installs it.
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
	// The server's account may be unable to enter the repository, which then has only a link.
	programs := testutil.Must(filepath.EvalSymlinks(testbin.Installed(t, "bin/postgres"+newestMajor+"/bin")))(t)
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
