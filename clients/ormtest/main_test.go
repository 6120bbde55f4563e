//go:build integration && linux

package ormtest

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"holdfast/engine/cluster"
	"holdfast/internal/harness/localcluster"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
	"holdfast/internal/testkit/venv"
)

// root is the repository's root, in which the runners start.
const root = "../.."

var check = testutil.Check

func must[T any](v T, err error) func(testing.TB) T { return testutil.Must(v, err) }

// A language has one runner program for several drivers and ORMs.
type language struct {
	rows []string
	// prepare builds the runner, and returns its command without the row's name.
	prepare func() ([]string, error)
	// armsItself is set if a fenced block arms a token that is not armed yet.
	armsItself bool
	// seesOuterTransaction is set if a MySQL block uses the application's connection,
	// which may be in a transaction already.
	seesOuterTransaction bool
	// runsRefusedBlock is set if a refused MySQL block still runs, in a read-only transaction.
	runsRefusedBlock bool
	// usesOwnConnection is set if the gate lends no handle, and so cannot stop the application's use of its connection.
	usesOwnConnection bool
	// commitsLikeDriver is set if a commit after a caught error rolls back silently, as it does without the gate.
	commitsLikeDriver bool
	// adapt changes the PostgreSQL cases for a row that has other rules than a fenced block.
	adapt func([]testCase) []testCase
	// adaptMySQL does the same for the MySQL cases.
	adaptMySQL func([]mysqlCase) []mysqlCase
}

var languages = []language{
	{rows: []string{"database-sql", "database-sql-pipelined", "pgx", "database-sql-tx", "pgx-tx"}, prepare: prepareGo},
	{rows: []string{"django", "sqlalchemy", "sqlalchemy-core", "sqlalchemy-async", "asyncpg", "psycopg", "psycopg-async"}, prepare: preparePython, usesOwnConnection: true},
	{rows: []string{"pg", "postgres3", "postgres4", "drizzle", "drizzle-postgres3", "kysely", "knex", "sequelize", "typeorm", "prisma"}, prepare: prepareNode},
	{rows: []string{"jdbc"}, prepare: prepareJava},
	{rows: []string{"jdbctemplate"}, prepare: prepareJava, armsItself: true, usesOwnConnection: true, commitsLikeDriver: true, adapt: starterCases},
	{rows: []string{"jpa"}, prepare: prepareJava, armsItself: true, usesOwnConnection: true, commitsLikeDriver: true, adapt: jpaCases},
}

func prepareGo() ([]string, error) {
	self, err := os.Executable()
	return []string{self}, err
}

var (
	preparePython = sync.OnceValues(func() ([]string, error) {
		python, err := venv.Python()
		return []string{python, "clients/ormtest/python/runner.py"}, errors.Join(err, noteSources("clients/ormtest/python", "clients/python/src"))
	})
	prepareGoLibraries = sync.OnceValues(func() ([]string, error) {
		return []string{"bin/ormtest/runner"}, build("clients/ormtest/build-libraries", "clients/ormtest/testdata")
	})
	prepareNode = sync.OnceValues(func() ([]string, error) {
		return []string{"node", "clients/ormtest/node/runner.mjs"}, build("clients/ormtest/node/build", "clients/ormtest/node", "clients/node/src")
	})
	prepareJava = sync.OnceValues(func() ([]string, error) {
		return []string{"clients/java/ormtest/runner"}, build("clients/java/build", "clients/java")
	})
)

// build runs a build script, unless ORMTEST_NO_BUILD is set.
func build(script string, sources ...string) error {
	if os.Getenv("ORMTEST_NO_BUILD") == "" {
		cmd := exec.Command(script)
		cmd.Dir = root
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w\n%s", script, err, out)
		}
	}
	return noteSources(sources...)
}

// noteSources lists source directories. The test cache records that, and so does not
// reuse a result after they have changed.
func noteSources(dirs ...string) (err error) {
	for _, dir := range dirs {
		err = errors.Join(err, filepath.WalkDir(filepath.Join(root, dir), func(_ string, entry fs.DirEntry, err error) error {
			if err == nil && entry.IsDir() && (entry.Name() == "node_modules" || entry.Name() == "target") {
				return fs.SkipDir
			}
			return err
		}))
	}
	return err
}

func TestMain(m *testing.M) {
	if os.Getenv(databasesVariable) != "" {
		runGoRunner(os.Args[1])
		return
	}
	// The rows mostly wait, so many run at once.
	testutil.RunInParallel(12)
	os.Exit(m.Run())
}

func TestCases(t *testing.T) {
	servers := startServers(t)
	for _, l := range languages {
		for _, name := range l.rows {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				newRow(t, servers, l, name).runAll(t)
			})
		}
	}
}

// startLockService starts one server, and returns its address and a client.
func startLockService(t *testing.T) (string, *cluster.Client) {
	program := os.Getenv("HOLDFAST_TEST_BINARY")
	if program == "" {
		program = testbin.Holdfast(t)
	}
	service := must(localcluster.Start(t.Context(), localcluster.Config{
		Size: 1, Dir: testutil.MemoryDir(t), Command: []string{program, "serve"}, Flags: []string{"--log-level", "warn"},
	}))(t)
	t.Cleanup(service.Close)
	client := must(cluster.Dial(t.Context(), service.Endpoints(), &cluster.Options{TTL: testwait.Timeout, OpenTimeout: testwait.Timeout}))(t)
	t.Cleanup(func() { _ = lockertest.Close(client) })
	return service.Endpoints(), client
}
