package mariatest

import (
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"holdfast/internal/testkit/testutil"
)

// A sharedServer is started by the first test that needs it.
type sharedServer struct {
	once   sync.Once
	server *Server
	err    error
}

var (
	sharedMariaDB, sharedMySQL sharedServer
	databaseCount              atomic.Int64
)

func (s *sharedServer) get(t testing.TB, start func(...string) (*Server, error)) *Server {
	t.Helper()
	s.once.Do(func() { s.server, s.err = start() })
	if s.err != nil {
		t.Fatal(s.err)
	}
	return s.server
}

// Shared returns the MariaDB server that the tests of this binary share; the first
// call starts it. It needs [Main].
func Shared(t testing.TB) *Server {
	t.Helper()
	return sharedMariaDB.get(t, Start)
}

// SharedMySQL is [Shared] for MySQL.
func SharedMySQL(t testing.TB) *Server {
	t.Helper()
	return sharedMySQL.get(t, StartMySQL)
}

// Main calls run, which runs the tests, and stops the shared servers. It returns
// the exit code.
func Main(run func() int) int {
	code := run()
	for _, server := range []*Server{sharedMariaDB.server, sharedMySQL.server} {
		if server == nil {
			continue
		}
		if err := server.Stop(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = max(code, 1)
		}
	}
	return code
}

// Database makes a database and returns its address. It is not removed, for
// the server is.
func (s *Server) Database(t testing.TB) string {
	t.Helper()
	name := fmt.Sprintf("test_%d", databaseCount.Add(1))
	testutil.Check(t, s.exec("CREATE DATABASE "+name+" CHARACTER SET utf8mb4"))
	return s.DSN(name)
}
