//go:build integration

package examples

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/engine/cluster"
	"holdfast/gate/filegate"
	"holdfast/internal/harness/proc"
	"holdfast/internal/server"
	"holdfast/internal/testkit/faultproxy"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/servertest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
	"holdfast/internal/testkit/venv"
)

func TestHolders(t *testing.T) {
	binary := filepath.Join(t.TempDir(), "holder")
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", binary, "./go").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	python := testutil.Must(venv.Python())(t)
	for language, command := range map[string][]string{"go": {binary}, "python": {"env", "PYTHONPATH=../clients/python/src", python, "python/holder.py"}} {
		for name, scenario := range map[string]func(*fixture){"long wait": longWait, "revocation": revocation, "partition": partition, "stale write": staleWrite} {
			t.Run(language+"/"+name, func(t *testing.T) {
				t.Parallel()
				scenario(newFixture(t, command))
			})
		}
	}
}

func longWait(f *fixture) {
	grant, err := f.client.Locker().Acquire(f.Context(), "report")
	f.must(err)
	waiter := f.start(f.addr, "--ttl=4", "--steps=1")
	testwait.Until(f, "a waiter", func() bool { return f.lock().Waiters == 1 })
	session, queued := f.lock().Queue[0].SessionID, time.Now()
	testwait.Until(f, "more than a TTL in the queue", func() bool {
		if queue := f.lock().Queue; len(queue) != 1 || queue[0].SessionID != session {
			f.Fatalf("the waiter lost its place:\n%s", waiter.Output())
		}
		return time.Since(queued) > 6*time.Second
	})
	f.must(grant.Release(f.Context()))
	f.expect(waiter, "wrote step 1")
	f.expect(waiter, "done")
}

func revocation(f *fixture) {
	holder := f.start(f.addr, "--ttl=8")
	f.expect(holder, "wrote")
	f.revoke(false)
	f.expect(holder, "lock lost")
	f.expect(holder, "revoked")
}

func partition(f *fixture) {
	addr, cut := f.relay()
	holder := f.start(addr, "--ttl=4")
	f.expect(holder, "wrote")
	cut()
	f.expect(holder, "lock lost")
}

// The old holder cannot learn of the revocation, so only the fence can stop it.
func staleWrite(f *fixture) {
	addr, cut := f.relay()
	old := f.start(addr, "--ttl=3600")
	f.expect(old, "wrote")
	cut()
	f.revoke(true)
	f.expect(f.start(f.addr, "--steps=2"), "done")
	f.expect(old, "write refused")
}

type fixture struct {
	*testing.T
	command []string
	addr    string
	client  *cluster.Client
}

func newFixture(t *testing.T, command []string) *fixture {
	file := filepath.Join(t.TempDir(), "report")
	f := &fixture{T: t, command: slices.Concat(command, []string{"--steps=1000", "--file", file})}
	if slices.Contains(command, "python/holder.py") { // as holdfast gate init does
		_, err := filegate.New(t.Context(), filegate.Config{Path: file, Lock: "report", Bound: time.Minute})
		f.must(err)
	}
	f.addr = servertest.Start(t, server.Config{}).Addr()
	var err error
	f.client, err = cluster.Dial(t.Context(), f.addr, &cluster.Options{TTL: time.Hour})
	f.must(err)
	t.Cleanup(func() { f.must(lockertest.Close(f.client)) })
	return f
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) start(addr string, args ...string) *proc.Program {
	p := &proc.Program{Args: slices.Concat(f.command, []string{"--server", addr}, args)}
	f.must(p.Start())
	f.Cleanup(func() { _ = p.Stop() })
	return p
}

func (f *fixture) expect(p *proc.Program, text string) {
	f.Helper()
	testwait.Until(f, text, func() bool { return !p.Running() || strings.Contains(p.Output(), text) })
	if !strings.Contains(p.Output(), text) {
		f.Fatalf("exited without printing %q:\n%s", text, p.Output())
	}
}

func (f *fixture) lock() *cluster.Lock {
	lock, err := f.client.Get(f.Context(), "report", cluster.GetOptions{})
	f.must(err)
	return lock
}

func (f *fixture) revoke(now bool) {
	_, err := f.client.Revoke(f.Context(), "report", f.lock().Holders[0].Grant, cluster.RevokeOptions{Now: now, By: "test"})
	f.must(err)
}

// relay forwards connections to the server until cut is called, and resets them from
// then on. The test fails if the holder never meets the fault.
func (f *fixture) relay() (addr string, cut func()) {
	p := faultproxy.For(f, faultproxy.Config{Target: f.addr})
	return p.Addr(), func() {
		p.Refuse()
		p.Reset()
		f.Cleanup(func() {
			testwait.Until(f, "a reset connection", func() bool { return p.Faults() != faultproxy.Faults{} })
		})
	}
}
