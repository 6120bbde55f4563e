//go:build integration

// Package java_test runs the Java modules' tests against real servers.
package java_test

import (
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/mariatest"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/venv"
)

var goals = flag.String("mvn", "verify", `arguments of Maven, such as "-pl holdfast-client -am test"`)

func TestMain(m *testing.M) {
	testutil.RunInParallel(8) // as in the modules' junit-platform.properties
	os.Exit(mariatest.Main(func() int { return pgtest.Main(m) }))
}

// startReplica starts a standby of the shared server. Each DROP DATABASE forces a checkpoint there,
// which by default removes WAL that the standby has not received yet, and so stops it for good.
func startReplica(t *testing.T) *pgtest.Cluster {
	primary := pgtest.Shared(t)
	db := testutil.OpenDB(t, "pgx", primary.DSN("postgres"))
	for _, statement := range []string{"ALTER SYSTEM SET wal_keep_size = '256MB'", "SELECT pg_reload_conf()"} {
		testutil.Must(db.ExecContext(t.Context(), statement))(t)
	}
	testutil.Check(t, db.Close())
	replica := testutil.Must(primary.StartReplica())(t)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the replica's log:\n%s", replica.Log())
		}
		testutil.Check(t, replica.Stop())
	})
	return replica
}

// startSecure starts a server that demands TLS and a password, and returns the variables that name it.
// It also counts its statements.
func startSecure(t *testing.T) []string {
	cluster := testutil.Must(pgtest.Start("shared_preload_libraries=pg_stat_statements"))(t)
	t.Cleanup(func() { testutil.Check(t, cluster.Stop()) })
	caFile := testutil.Must(cluster.Secure())(t)
	db := testutil.OpenDB(t, "pgx", cluster.DSN("postgres"))
	testutil.Must(db.ExecContext(t.Context(), "ALTER ROLE postgres PASSWORD 'postgres'; CREATE EXTENSION pg_stat_statements"))(t)
	return []string{
		fmt.Sprintf("HOLDFAST_TEST_POSTGRES_SECURE=jdbc:postgresql://localhost:%d/", cluster.Port()),
		"HOLDFAST_TEST_POSTGRES_CA=" + caFile,
	}
}

// TestMaven starts the databases, and runs Maven on the JDK that JAVA_HOME names.
func TestMaven(t *testing.T) {
	noteSources(t)
	replica := startReplica(t)
	env := []string{
		"HOLDFAST_TEST_POSTGRES_REPLICA=" + replica.TCP("postgres"),
		"HOLDFAST_TEST_BINARY=" + testbin.Holdfast(t),
		"HOLDFAST_TEST_POSTGRES=" + pgtest.Shared(t).TCP("postgres"),
		"HOLDFAST_TEST_POOLER=" + pgtest.Shared(t).SessionPooler(t, "postgres"),
		"HOLDFAST_TEST_TRANSACTION_POOLER=" + pgtest.Shared(t).TransactionPooler(t, "postgres"),
		"HOLDFAST_TEST_MYSQL=" + mariatest.SharedMySQL(t).URL(""),
		"HOLDFAST_TEST_MARIADB=" + mariatest.Shared(t).URL(""),
		"HOLDFAST_TEST_POSTGRES_PAIR=" + servePair(t),
		"HOLDFAST_TEST_PYTHON=" + testutil.Must(venv.Python())(t),
	}
	env = append(env, startSecure(t)...)
	// Other suites then find the build current, and do not run Maven at the same time.
	run(t, nil, "./build")
	run(t, env, append([]string{"mvn", "--batch-mode", "--no-transfer-progress", "-Dholdfast.built=true"}, strings.Fields(*goals)...)...)
}

func run(t *testing.T, env []string, args ...string) {
	// The test runner reads the output as it comes, to report each failure at once.
	var output proc.Buffer
	program := proc.Program{Args: args, Env: env, LogWriter: io.MultiWriter(&output, t.Output())}
	testutil.Check(t, program.Start())
	if err := program.Process().Wait(); err != nil {
		t.Errorf("%s: %v", args[0], err)
		repeatFailures(t, output.String())
		t.FailNow()
	}
}

var (
	// failedTest matches a line of Surefire's summary, which starts with the class and the method.
	failedTest = regexp.MustCompile(`(?m)^\[ERROR\]   ([A-Z][\w.$>]*).*`)
	failedGoal = regexp.MustCompile(`Failed to execute goal.*(\n.*){0,3}`)
)

// repeatFailures ends the output with a failing subtest for each JUnit test that failed, or else
// with the goal that failed. Maven's own last lines are only general advice.
func repeatFailures(t *testing.T, output string) {
	failures := failedTest.FindAllStringSubmatch(output, -1)
	if len(failures) == 0 {
		t.Log(failedGoal.FindString(output))
	}
	for _, failure := range failures {
		line, name := failure[0], failure[1]
		t.Run(name, func(t *testing.T) { t.Error(line) })
	}
}

// noteSources lists the source directories, and reads the shared tables. The test cache records
// that, and so does not reuse a result after they have changed.
func noteSources(t *testing.T) {
	testutil.Must(os.ReadFile("../conformance/testdata/run-once.json"))(t)
	testutil.Must(os.ReadFile("../conformance/testdata/postgresql-errors.json"))(t)
	testutil.Must(os.ReadFile("../conformance/testdata/postgresql-read-only.json"))(t)
	testutil.Check(t, filepath.WalkDir(".", func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Name() == "target" {
			return fs.SkipDir
		}
		return err
	}))
}
