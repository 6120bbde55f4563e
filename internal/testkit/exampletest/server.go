package exampletest

import (
	"net/http"
	"testing"

	"holdfast/internal/harness/port"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testutil"
)

// A Server is a lock service in another process, which keeps the server's libraries out of
// the go.mod of an example that has its own module.
type Server struct {
	*proc.Program
	addr string
}

// StartServer starts a server that is killed when the test ends.
func StartServer(t testing.TB) *Server {
	t.Helper()
	addr := port.For(t)
	s := &Server{&proc.Program{Args: []string{testbin.Holdfast(t), "serve", "--listen", addr, "--data", testutil.MemoryDir(t)}}, addr}
	t.Cleanup(s.Kill)
	s.Resume(t)
	return s
}

// Resume starts a killed server on its data, and waits until it is ready.
func (s *Server) Resume(t testing.TB) {
	t.Helper()
	testutil.Check(t, s.Start())
	testutil.Check(t, s.Await("its readiness", func() bool {
		res, err := http.Get("http://" + s.addr + "/readyz")
		return err == nil && res.Body.Close() == nil && res.StatusCode == http.StatusOK
	}))
}

// StartClient starts a [Program] that finds the server in its environment.
func (s *Server) StartClient(t testing.TB, args ...string) *proc.Program {
	t.Helper()
	p := Program(t, args...)
	p.Env = append(p.Env, "HOLDFAST_SERVER="+s.addr)
	testutil.Check(t, p.Start())
	return p
}
