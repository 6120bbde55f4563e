//go:build integration

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/harness/port"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/lockertest"
)

// fail attaches strace to make system calls on a path fail in a process.
func fail(t *testing.T, pid int, path, fault string) *proc.Program {
	t.Helper()
	call, _, _ := strings.Cut(fault, ":")
	f := &proc.Program{
		Args:       []string{"strace", "-f", "-p", fmt.Sprint(pid), "-P", path, "-e", "trace=" + call, "-e", "inject=" + fault},
		StopSignal: unix.SIGTERM, // detaches
	}
	if err := f.Start(); err != nil {
		t.Fatalf("%v: this test needs the command strace", err)
	}
	t.Cleanup(func() { _ = f.Stop() })
	if err := f.Await("its attachment", func() bool { return strings.Contains(f.Output(), " attached") }); err != nil {
		t.Fatalf("this test must trace process %d (ptrace must be permitted): %v", pid, err)
	}
	return f
}

// A promise is a lock that was acknowledged as held before something failed.
type promise struct {
	grants map[string]uint64
}

// take acquires locks until the server has ended, or there are enough.
func (p *promise) take(t *testing.T, s *service, client *cluster.Client, prefix string, enough int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	go func() {
		select {
		case <-s.Done():
			cancel()
		case <-ctx.Done():
		}
	}()
	for i := range enough {
		name := fmt.Sprintf("%s/%d", prefix, i)
		g, err := client.Acquire(ctx, name, cluster.AcquireOptions{}, holdfast.UntilClose())
		if err != nil {
			return // not acknowledged
		}
		p.grants[name] = g.Token().Number
	}
}

// kept checks that each is held by its grant.
func (p *promise) kept(t *testing.T, s *service) {
	t.Helper()
	client, err := s.client()
	if err != nil {
		t.Fatal(err)
	}
	for name, number := range p.grants {
		l, err := client.Get(t.Context(), name, cluster.GetOptions{})
		if err != nil || len(l.Holders) != 1 || l.Holders[0].Token.Number != number {
			t.Errorf("%s was given under token %d: found %+v, %v", name, number, l, err)
		}
	}
}

// A system call fails under a server that works: it ends, says in which step,
// and what it acknowledged is there at the next start.
func TestSystemCallFails(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ fault, below, says string }{
		{"fdatasync:error=EIO:when=3", "wal", "input/output error"},
		{"write:error=ENOSPC:when=4", "wal", "no space left on device"},
		{"write:error=EIO:when=2", "wal", "input/output error"},
		{"pwrite64:error=EIO:when=5", "mark", "input/output error"},
		// What a disk says once, it need not say again: the page cache then
		// reads well what the disk never got.
		{"fdatasync:error=ENOSPC:when=1", "wal", "no space left on device"},
	} {
		t.Run(strings.ReplaceAll(c.fault, ":", " "), func(t *testing.T) {
			t.Parallel()
			data := filepath.Join(t.TempDir(), "data")
			s := startService(t, "serve", "--data", data, "--listen", port.For(t), "--log-level", "warn")
			client, err := cluster.Dial(t.Context(), s.addr, &cluster.Options{TTL: time.Minute})
			if err != nil {
				t.Fatal(err)
			}
			defer lockertest.Close(client) // the next server hears it
			p := &promise{grants: map[string]uint64{}}
			p.take(t, s, client, "before", 5)
			path := filepath.Join(data, "group-0000000000000001", c.below)
			if c.below == "wal" {
				path = onlySegment(t, path)
			}
			f := fail(t, s.cmd.Process.Pid, path, c.fault)
			p.take(t, s, client, "after", 100)
			if code := s.wait(); code == 0 {
				t.Errorf("it ended with code 0: %s", s.stderr)
			}
			s.says("store failed in append", c.says)
			if !strings.Contains(f.Output(), "(INJECTED)") {
				t.Errorf("nothing was made to fail: %s", f.Output())
			}
			if n := len(p.grants); n < 5 || n > 104 {
				t.Errorf("%d grants were acknowledged", n)
			}
			again := startService(t, "serve", "--data", data, "--listen", s.addr, "--log-level", "warn")
			p.kept(t, again)
		})
	}
}

func onlySegment(t *testing.T, dir string) string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(dir, "*.wal"))
	if err != nil || len(found) != 1 {
		t.Fatalf("the segments are %v, %v", found, err)
	}
	return found[0]
}

// A system call fails in a start: it is refused, naming the call, and the next
// start finds all that was acknowledged.
func TestSystemCallFailsInAStart(t *testing.T) {
	t.Parallel()
	data := filepath.Join(t.TempDir(), "data")
	serve := []string{"serve", "--data", data, "--listen", port.For(t), "--log-level", "warn"}
	s := startService(t, serve...)
	client, err := cluster.Dial(t.Context(), s.addr, &cluster.Options{TTL: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer lockertest.Close(client) // the last server hears it
	p := &promise{grants: map[string]uint64{}}
	p.take(t, s, client, "before", 20)
	kill(s.cmd.Process.Pid, unix.SIGKILL) // with its sessions alive
	s.wait()
	serve[4] = s.addr
	group := filepath.Join(data, "group-0000000000000001")
	segment := onlySegment(t, filepath.Join(group, "wal"))
	for _, c := range []struct{ fault, path, says string }{
		{"openat:error=EMFILE:when=1", segment, "too many open files"},
		{"openat:error=EMFILE:when=2", segment, "too many open files"},
		{"openat:error=EMFILE:when=1", filepath.Join(group, "wal", "renew.tmp"), "too many open files"},
		{"openat:error=EIO:when=1", filepath.Join(group, "mark"), "input/output error"},
		{"fsync:error=EIO:when=1", filepath.Join(group, "wal", "renew.tmp"), "input/output error"},
		{"fsync:error=EIO:when=1", filepath.Join(group, "wal"), "input/output error"},
		{"fsync:error=EIO:when=1", filepath.Join(group, "mark.new"), "input/output error"},
		{"renameat:error=EIO:when=1", segment, "input/output error"},
		{"renameat:error=EIO:when=1", filepath.Join(group, "mark"), "input/output error"},
	} {
		text, err := startWithFault(t, c.path, c.fault, serve)
		if err == nil || !strings.Contains(text, c.says) || !strings.Contains(text, data) {
			t.Errorf("%s of %s: %v, %s", c.fault, c.path, err, text)
		}
	}
	again := startService(t, serve...)
	p.kept(t, again)
}

// startWithFault runs a server under strace, and returns its output and exit error. strace
// counts the calls of each thread, so a later call escapes if the goroutine has moved to
// another thread. The server then starts, and the run is repeated.
func startWithFault(t *testing.T, path, fault string, serve []string) (output string, exit error) {
	t.Helper()
	call, _, _ := strings.Cut(fault, ":")
	for range 30 {
		trace, text := filepath.Join(t.TempDir(), "strace"), &proc.Buffer{}
		cmd := exec.Command("strace", append([]string{"-f", "--seccomp-bpf", "-o", trace, "-P", path, "-e", "trace=" + call, "-e", "inject=" + fault, binary(t)}, serve...)...)
		cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), "TMPDIR="+t.TempDir()), text, text
		p, err := proc.Start(cmd)
		noError(t, err)
		t.Cleanup(func() { killGroup(p) })
		eventually(t, "the server's exit or start", func() bool { return !p.Running() || strings.Contains(text.String(), "serving on") })
		started := p.Running()
		killGroup(p)
		output, exit = text.String(), p.Wait()
		if strings.Contains(readFile(trace), "(INJECTED)") {
			if started {
				t.Fatalf("the server started despite %s of %s: %s", fault, path, output)
			}
			return output, exit
		}
	}
	t.Fatalf("strace did not make %s of %s fail (ptrace must be permitted): %v, %s", fault, path, exit, output)
	return "", nil
}

// killGroup ends strace and the server that it runs.
func killGroup(p *proc.Process) {
	if p.Running() {
		_ = syscall.Kill(-p.PID(), syscall.SIGKILL)
	}
	<-p.Done()
}
