//go:build integration

// Package python_test runs the Python client's tests against real servers.
package python_test

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/mariatest"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/redistest"
	"holdfast/internal/testkit/s3test"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/venv"
)

var serve = flag.Bool("serve", false, "do not run pytest, but print the variables for it and wait for the end of the input")

// noTestsCollected is pytest's exit code if it has deselected every test.
const noTestsCollected = 5

func TestMain(m *testing.M) {
	testutil.RunInParallel(6) // the tests mostly wait
	os.Exit(mariatest.Main(func() int { return pgtest.Main(m) }))
}

// TestPytest starts the resources that the gates guard, and runs pytest with their
// addresses. Go's flag -parallel sets the number of workers. PYTEST_ADDOPTS selects tests,
// as in "-k fork". When pytest is run directly, it starts this test with -serve.
func TestPytest(t *testing.T) {
	workers := flag.Lookup("test.parallel").Value.(flag.Getter).Get().(int)
	var redis, s3 []string // one for each worker
	for range workers {
		redis = append(redis, "redis://"+redistest.Start(t).Addr)
		s3 = append(s3, "http://"+testutil.Must(s3test.Start("shop"))(t))
	}
	env := []string{
		"HOLDFAST_TEST_BINARY=" + testbin.Holdfast(t),
		"HOLDFAST_TEST_MYSQL=" + mariatest.SharedMySQL(t).URL(""),
		"HOLDFAST_TEST_POSTGRES=" + pgtest.Shared(t).TCP("postgres"),
		"HOLDFAST_TEST_REDIS=" + strings.Join(redis, " "),
		"HOLDFAST_TEST_S3=" + strings.Join(s3, " "),
	}
	if *serve {
		fmt.Printf("%s\nready\n", strings.Join(env, "\n"))
		testutil.Must(io.Copy(io.Discard, os.Stdin))(t)
		return
	}
	// The test runner reads the output as it comes, to report each failure at once.
	var output proc.Buffer
	args := []string{testutil.Must(venv.Python())(t), "-m", "pytest", "-q", "-p", "no:cacheprovider"}
	args = append(args, "-n", strconv.Itoa(workers))
	pytest := proc.Program{Args: args, Env: env, LogWriter: io.MultiWriter(&output, t.Output())}
	required := os.Getenv("HOLDFAST_TEST_TIER") == "required"
	if required {
		pytest.Args = append(pytest.Args, "-m", "not full")
	}
	testutil.Check(t, pytest.Start())
	err := pytest.Process().Wait()
	exit, failed := errors.AsType[*exec.ExitError](err)
	if required && os.Getenv("PYTEST_ADDOPTS") != "" && failed && exit.ExitCode() == noTestsCollected {
		t.Log("all selected tests are in the full tier")
		return
	}
	if err != nil || strings.Contains(output.String(), " skipped") {
		t.Fatalf("pytest has failed or skipped a test: %v", err)
	}
}
