//go:build integration && linux

package frameworktest

import (
	"log"
	"log/slog"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/memlock"
	"holdfast/internal/harness/port"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/mariatest"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/venv"
)

const lock = "invoices"

var (
	check = testutil.Check
	quiet = slog.New(slog.DiscardHandler)

	programs      string // a directory
	buildHoldfast = sync.OnceValues(func() (string, error) { return testbin.Build(programs, testbin.HoldfastPackage) })
)

func must[T any](v T, err error) func(testing.TB) T { return testutil.Must(v, err) }

func TestMain(m *testing.M) {
	if os.Getenv(holderVariable) != "" {
		runOldHolder()
		return
	}
	testutil.RunInParallel(6) // the cases mostly wait
	var err error
	if programs, err = os.MkdirTemp("", "holdfast-frameworks-"); err != nil {
		log.Fatal(err)
	}
	code := mariatest.Main(func() int { return pgtest.Main(m) })
	os.RemoveAll(programs)
	os.Exit(code)
}

func newLocker(t testing.TB) *holdfast.FencedLocker {
	service := memlock.New(nil)
	locker := must(holdfast.NewFencedLocker(service.Driver(), &holdfast.Options{TTL: time.Hour}))(t)
	t.Cleanup(func() {
		_ = lockertest.Close(locker)
		service.Close()
	})
	return locker
}

// startServer runs a program until the test ends, and waits until it listens on addr.
func startServer(t testing.TB, addr string, env []string, args ...string) {
	p := &proc.Program{Args: args, Env: env}
	check(t, p.Start())
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Log(p.Tail())
		}
	})
	check(t, p.Await("its port", func() bool {
		conn, err := net.Dial("tcp", addr)
		return err == nil && conn.Close() == nil
	}))
}

func portOf(addr string) string {
	_, number, _ := net.SplitHostPort(addr)
	return number
}

func startUvicorn(t testing.TB, dir, module, databaseURL string) (addr string) {
	addr = port.For(t)
	env := []string{"DATABASE_URL=" + databaseURL, "PYTHONPATH=../../clients/python/src"}
	startServer(t, addr, env, must(venv.Python())(t), "-m", "uvicorn", "--app-dir", dir,
		"--port", portOf(addr), "--no-access-log", "--timeout-keep-alive=600", module+":app")
	return addr
}

func startProxy(t testing.TB, program, upstream string) (addr string) {
	addr = port.For(t)
	startServer(t, addr, nil, program, "gate", "http", "--listen", addr, "--upstream", "http://"+upstream, "--lock", lock,
		"--marks", testutil.MemoryDir(t)+"/marks", "--upstream-max-request", maxRequest.String())
	return addr
}
