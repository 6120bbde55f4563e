package pgtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"holdfast/internal/harness/proc"
)

// bypassWrapper puts the server's own psql and pg_dump first on PATH, if those there are Debian's
// wrapper. That Perl script takes four times as long to start as psql, which tests run thousands of times.
// Benchmarks keep the wrapper, as users do.
var bypassWrapper = sync.OnceFunc(func() {
	psql, _ := exec.LookPath("psql") // without one, there is no wrapper
	target, _ := os.Readlink(psql)
	initdb, err := proc.Find("initdb", "postgresql")
	if err == nil && testing.Testing() && filepath.Base(target) == "pg_wrapper" {
		_ = os.Setenv("PATH", filepath.Dir(initdb)+string(os.PathListSeparator)+os.Getenv("PATH")) // the name is valid
	}
})
