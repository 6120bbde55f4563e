package redistest

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"holdfast/internal/harness/port"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testutil"
)

// patience bounds one command.
const patience = time.Minute

// A Server is one running Redis.
type Server struct {
	// Addr is where it listens, host and port.
	Addr string

	t      testing.TB
	server proc.Program
	ahead  string // the file that says how far its clock is ahead
}

// Start starts a server, which ends with the test. Settings are those of its
// command line ("--maxmemory-policy", "allkeys-lru").
func Start(t testing.TB, settings ...string) *Server {
	t.Helper()
	return System.Start(t, settings...)
}

// StartSentinel starts a Sentinel that monitors nothing yet.
func StartSentinel(t testing.TB) *Server { return System.StartSentinel(t) }

// A Build is a server program: its path in the repository, or "" for the system's.
type Build string

// The builds that make deps installs. Only the full tier has the last two.
const (
	System Build = ""
	Redis8 Build = "bin/redis8/bin/redis-server"
	Valkey Build = "bin/valkey/bin/valkey-server"
)

func (b Build) path(t testing.TB) string {
	t.Helper()
	if b == System {
		return testutil.Must(proc.Find("redis-server", "redis-server"))(t)
	}
	return testbin.Installed(t, string(b))
}

// Start is [Start] for this build.
func (b Build) Start(t testing.TB, settings ...string) *Server {
	t.Helper()
	return b.launch(t, nil, settings)
}

// StartSentinel is [StartSentinel] for this build.
func (b Build) StartSentinel(t testing.TB) *Server {
	t.Helper()
	config := filepath.Join(t.TempDir(), "sentinel.conf")
	testutil.Check(t, os.WriteFile(config, nil, 0o600))
	return b.launch(t, nil, []string{"--sentinel"}, config)
}

// launch starts a server with more in its environment, and optionally a configuration file.
func (b Build) launch(t testing.TB, environment, settings []string, config ...string) *Server {
	t.Helper()
	path := b.path(t)
	s := &Server{Addr: port.For(t), t: t}
	_, number, _ := net.SplitHostPort(s.Addr)
	args := append([]string{"--port", number, "--bind", "127.0.0.1", "--dir", t.TempDir(), "--save", "", "--appendonly", "no",
		"--repl-diskless-sync-delay", "0"}, settings...)
	s.server.Args, s.server.Env = slices.Concat([]string{path}, config, args), environment
	t.Cleanup(s.Stop)
	s.Restart()
	return s
}

// says reports whether the answer to a command has the text in it.
func (s *Server) says(text string, command ...string) bool {
	answer, err := s.Do(command...)
	return err == nil && strings.Contains(answer, text)
}

// Do sends one command on a connection of its own and returns the answer as
// the server writes it: "+OK", ":42", a string without its length. An answer
// that is an error is one, and so is a list: for those use a client.
func (s *Server) Do(command ...string) (string, error) {
	conn, err := net.DialTimeout("tcp", s.Addr, patience)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(patience)); err != nil {
		return "", err
	}
	request := fmt.Appendf(nil, "*%d\r\n", len(command))
	for _, word := range command {
		request = fmt.Appendf(request, "$%d\r\n%s\r\n", len(word), word)
	}
	if _, err := conn.Write(request); err != nil {
		return "", err
	}
	reader := bufio.NewReader(conn)
	line, err := reader.ReadString('\n')
	if err != nil {
		return "", err
	}
	switch line = strings.TrimSuffix(line, "\r\n"); line[0] {
	case '+', ':':
		return line, nil
	case '$':
		n, err := strconv.Atoi(line[1:])
		if err != nil || n < 0 {
			return "", err // -1: there is none
		}
		text := make([]byte, n)
		_, err = io.ReadFull(reader, text)
		return string(text), err
	}
	return "", fmt.Errorf("redistest: %s: %s", command[0], line)
}

// Must sends a command, given as words with spaces between them, and fails the test on an error.
func (s *Server) Must(words string) string {
	s.t.Helper()
	return testutil.Must(s.Do(strings.Fields(words)...))(s.t)
}

// Freeze stops the server's process, whose connections stay open.
func (s *Server) Freeze() { testutil.Check(s.t, s.server.Process().Pause(s.t.Context())) }

// Stop kills the server, as a crash would. What it had is gone.
func (s *Server) Stop() { _ = s.server.Stop() }

// Restart starts a server again that was stopped, or stops it first: at the same
// address, and empty.
func (s *Server) Restart() {
	s.t.Helper()
	s.Stop()
	testutil.Check(s.t, s.server.Start())
	testutil.Check(s.t, s.server.Await("an answer", func() bool { return s.says("+PONG", "PING") }))
}

// Follow makes s a replica of primary, and returns when it has all that the
// primary had when it was called.
func (s *Server) Follow(primary *Server) {
	s.t.Helper()
	host, port, err := net.SplitHostPort(primary.Addr)
	if err != nil {
		s.t.Fatal(err)
	}
	if _, err := s.Do("REPLICAOF", host, port); err != nil {
		s.t.Fatal(err)
	}
	testutil.Check(s.t, s.server.Await("replication", func() bool { return s.says("master_link_status:up", "INFO", "replication") }))
}

// Promote makes s a primary, with what it has.
func (s *Server) Promote() {
	s.t.Helper()
	if _, err := s.Do("REPLICAOF", "NO", "ONE"); err != nil {
		s.t.Fatal(err)
	}
}
