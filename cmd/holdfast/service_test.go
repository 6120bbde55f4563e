package main

import (
	"context"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/render"
	"holdfast/engine/cluster"
	"holdfast/internal/harness/port"
	"holdfast/internal/testkit/lockertest"
)

// A service is a real server process.
type service struct {
	*program
	addr   string
	client func() (*cluster.Client, error)
}

// startService starts holdfast dev or serve and waits until it serves.
func startService(t *testing.T, args ...string) *service {
	t.Helper()
	return startSecured(t, nil, args...)
}

// startSecured is startService for one whose clients need options.
func startSecured(t *testing.T, o *cluster.Options, args ...string) *service {
	t.Helper()
	args = slices.Clone(args)
	for i, arg := range args {
		args[i] = port.Pin(t, arg)
	}
	p := newProgram(t, nil, args...)
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	s := &service{program: p.start()}
	eventually(t, "the address of the service", func() bool {
		if p.ended() {
			t.Fatalf("holdfast %q ended: stdout %q, stderr %q", args, p.stdout, p.stderr)
		}
		_, rest, ok := strings.Cut(p.stdout.String(), "serving on ")
		s.addr, _, _ = strings.Cut(rest, ",")
		return ok && strings.Contains(rest, "\n")
	})
	s.client = sync.OnceValues(func() (*cluster.Client, error) {
		c, err := cluster.Dial(context.Background(), s.addr, o)
		if err == nil {
			t.Cleanup(func() { _ = lockertest.Close(c) })
		}
		return c, err
	})
	return s
}

// dev starts a service of the test's own.
func dev(t *testing.T, flags ...string) *service {
	t.Helper()
	return startService(t, append([]string{"dev", "--listen", port.For(t)}, flags...)...)
}

// on is a command line's environment that names the service.
func (s *service) on() []string { return []string{remote.EnvServer + "=" + s.addr} }

// lock shows a lock in the form of lock get -o json, without a process for
// each look; ok is false if there is none.
func (s *service) lock(t *testing.T, name string) (l render.LockJSON, ok bool) {
	t.Helper()
	client, err := s.client()
	if err != nil {
		t.Fatal(err)
	}
	got, err := client.Get(t.Context(), name, cluster.GetOptions{})
	if remote.IsNotFound(err) {
		return l, false
	}
	if err != nil {
		t.Fatal(err)
	}
	return render.ToLockJSON(got, s.addr), true
}

// holds waits until the lock is held, and returns its holder.
func (s *service) holds(t *testing.T, name string) render.HolderJSON {
	t.Helper()
	var h render.HolderJSON
	eventually(t, "a holder of "+name, func() bool {
		l, ok := s.lock(t, name)
		if !ok || len(l.Holders) == 0 {
			return false
		}
		h = l.Holders[0]
		return true
	})
	return h
}

// free waits until nobody holds the lock.
func (s *service) free(t *testing.T, name string) {
	t.Helper()
	eventually(t, "the release of "+name, func() bool {
		l, ok := s.lock(t, name)
		return !ok || len(l.Holders) == 0
	})
}

// create makes an empty file that a command waits for.
func create(t *testing.T, path string) {
	t.Helper()
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

// untilFile is a line of shell that waits for a file without a busy loop.
const untilFile = `until [ -e "$1" ]; do read -t 0.02 _ <>/dev/null || :; sleep 0.02; done; `

func kill(pid int, s syscall.Signal) { _ = unix.Kill(pid, s) }
