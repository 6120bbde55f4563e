// Package testutil has the small helpers that many tests need. It imports nothing of
// this module, so the tests of any package can use it.
package testutil

import (
	"database/sql"
	"flag"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// A T is the part of [testing.TB] that the gates' conformance suite also provides.
type T interface {
	Helper()
	Cleanup(func())
	Fatalf(format string, args ...any)
}

// Check ends the test if err is not nil.
func Check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Must is [Check] for a call that also returns a value: Must(os.Open(name))(t).
func Must[V any](v V, err error) func(testing.TB) V {
	return func(t testing.TB) V {
		t.Helper()
		Check(t, err)
		return v
	}
}

// MemoryDir returns a temporary directory, in memory if the system offers that. Syncs
// there do not depend on how busy the disk is. Its path is short enough for a Unix socket.
func MemoryDir(t T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "holdfast-")
	if err != nil {
		dir, err = os.MkdirTemp("", "holdfast-")
	}
	if err != nil {
		t.Fatalf("%v", err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// CollectLess trades memory for time, in a process whose tests allocate much and keep little.
var CollectLess = sync.OnceFunc(func() { debug.SetGCPercent(800) })

// RunInParallel makes n the default of -parallel, for a package whose tests mostly wait. Call it from
// TestMain with a literal number, which the test runner reads and counts against its slots.
func RunInParallel(n int) {
	flag.Parse()
	isSet := false
	flag.Visit(func(f *flag.Flag) { isSet = isSet || f.Name == "test.parallel" })
	if !isSet {
		_ = flag.Set("test.parallel", strconv.Itoa(n))
	}
}

// GateBound returns a gate's bound for the check t of the gates' conformance suite. Only
// the check that waits for the bound to pass gets the short one. In the others, it would
// turn a stall of the machine into a failure.
func GateBound(t T, short time.Duration) time.Duration {
	if strings.HasSuffix(t.(testing.TB).Name(), "/StopInFinalStep") {
		return short
	}
	return 15 * time.Second
}

// OpenDB opens a database that is closed when the test ends.
func OpenDB(t T, driver, dsn string) *sql.DB {
	t.Helper()
	db, err := sql.Open(driver, dsn)
	if err != nil {
		t.Fatalf("%v", err)
	}
	t.Cleanup(func() { db.Close() })
	return db
}
