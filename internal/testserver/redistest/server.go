package redistest

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"holdfast/internal/port"
	"holdfast/internal/testserver/account"
)

// patience is how long a server may take to start, and to follow another.
const patience = time.Minute

// A Server is one running Redis.
type Server struct {
	// Addr is where it listens, host and port.
	Addr string

	t           testing.TB
	server      *exec.Cmd
	line        []string // its program and arguments
	environment []string
	ended       chan struct{} // closed when the server was waited for
	log         output
	ahead       string // the file that says how far its clock is ahead
}

// output keeps what a server prints.
type output struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(b)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

// Start starts a server, which ends with the test. Settings are those of its
// command line ("--maxmemory-policy", "allkeys-lru").
func Start(t testing.TB, settings ...string) *Server {
	t.Helper()
	return launch(t, nil, settings)
}

// launch starts a server with more in its environment.
func launch(t testing.TB, environment, settings []string) *Server {
	t.Helper()
	path, err := exec.LookPath("redis-server")
	if err != nil {
		t.Fatalf("redistest: %v: install Redis (Debian: apt-get install redis-server)", err)
	}
	s := &Server{Addr: port.For(t), t: t}
	_, number, _ := net.SplitHostPort(s.Addr)
	args := append([]string{"--port", number, "--bind", "127.0.0.1", "--dir", t.TempDir(), "--save", "", "--appendonly", "no",
		"--repl-diskless-sync-delay", "0"}, settings...)
	s.line, s.environment = append([]string{path}, args...), append(os.Environ(), environment...)
	if err := s.run(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Stop)
	if err := s.await("answers", func() bool { return s.says("+PONG", "PING") }); err != nil {
		t.Fatal(err)
	}
	return s
}

// run starts the process.
func (s *Server) run() error {
	ended := make(chan struct{})
	s.server, s.ended = exec.Command(s.line[0], s.line[1:]...), ended
	s.server.Env = s.environment
	s.server.Stdout, s.server.Stderr = &s.log, &s.log
	s.server.SysProcAttr = account.Account{}.Attributes(syscall.SIGKILL)
	started, server := make(chan error), s.server
	go func() {
		// The parent-death signal comes when this thread ends, so it stays.
		runtime.LockOSThread()
		err := server.Start()
		started <- err
		if err == nil {
			_ = server.Wait()
			close(ended)
		}
	}()
	return <-started
}

// await polls until happened, for as long as the server runs.
func (s *Server) await(what string, happened func() bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	again := time.NewTicker(5 * time.Millisecond)
	defer again.Stop()
	for !happened() {
		select {
		case <-s.ended:
			return fmt.Errorf("redistest: the server ended before it %s:\n%s", what, s.log.String())
		case <-ctx.Done():
			return fmt.Errorf("redistest: not in %v the server %s:\n%s", patience, what, s.log.String())
		case <-again.C:
		}
	}
	return nil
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

// Stop kills the server, as a crash would. What it had is gone.
func (s *Server) Stop() {
	_ = s.server.Process.Kill() // it may have ended already
	<-s.ended
}

// Restart starts a server again that was stopped, or stops it first: at the same
// address, and empty.
func (s *Server) Restart() {
	s.t.Helper()
	s.Stop()
	if err := s.run(); err != nil {
		s.t.Fatal(err)
	}
	if err := s.await("answers again", func() bool { return s.says("+PONG", "PING") }); err != nil {
		s.t.Fatal(err)
	}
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
	if err := s.await("follows", func() bool { return s.says("master_link_status:up", "INFO", "replication") }); err != nil {
		s.t.Fatal(err)
	}
}

// Promote makes s a primary, with what it has.
func (s *Server) Promote() {
	s.t.Helper()
	if _, err := s.Do("REPLICAOF", "NO", "ONE"); err != nil {
		s.t.Fatal(err)
	}
}
