package mariatest

import (
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"testing"
)

// shared is the server of this test binary.
var shared struct {
	once   sync.Once
	server *Server
	err    error
	made   atomic.Int64 // databases
}

// Shared returns the server that the tests of this binary share; the first call
// starts it. It needs [Main].
func Shared(t testing.TB) *Server {
	t.Helper()
	shared.once.Do(func() { shared.server, shared.err = Start() })
	if shared.err != nil {
		t.Fatal(shared.err)
	}
	return shared.server
}

// Main calls run, which runs the tests, and stops the shared server. It returns
// the exit code.
func Main(run func() int) int {
	code := run()
	if shared.server == nil {
		return code
	}
	if err := shared.server.Stop(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return max(code, 1)
	}
	return code
}

// Database makes a database and returns its address. It is not removed, for
// the server is.
func (s *Server) Database(t testing.TB) string {
	t.Helper()
	name := fmt.Sprintf("test_%d", shared.made.Add(1))
	if err := s.exec("CREATE DATABASE " + name + " CHARACTER SET utf8mb4"); err != nil {
		t.Fatal(err)
	}
	return s.DSN(name)
}
