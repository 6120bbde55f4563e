//go:build integration

package main

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/internal/harness/port"
)

// What cannot become a cluster ends at once, with why.
func TestServeClusterRefusals(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	three := "a=127.0.0.1:1,b=127.0.0.1:2,c=127.0.0.1:3"
	for _, c := range []struct {
		says []string
		args []string
	}{
		{[]string{"odd number", "3 or 5"}, []string{"--name", "a", "--initial-cluster", three + ",d=127.0.0.1:4"}},
		{[]string{"needs a name"}, []string{"--initial-cluster", three}},
		{[]string{"a, b, c, but not this server's name, d"}, []string{"--name", "d", "--initial-cluster", three}},
		{[]string{"must differ"}, []string{"--name", "a", "--initial-cluster", "a=127.0.0.1:1,a=127.0.0.1:2,b=127.0.0.1:3"}},
		{[]string{"loopback", "insecure"}, []string{"--name", "a", "--peer-listen", "0.0.0.0:7434", "--peer-advertise", "h:1"}},
		{[]string{"peer-advertise"}, []string{"--name", "a", "--insecure", "--peer-listen", "0.0.0.0:7434"}},
		{[]string{"advertise must say"}, []string{"--name", "a", "--insecure", "--listen", "0.0.0.0:0", "--peer-listen", "127.0.0.1:7434"}},
		{[]string{"want host:port"}, []string{"--peer-listen", "nowhere"}},
		{[]string{"want 1–64"}, []string{"--name", "A"}},
	} {
		p := run(t, exit.Usage, nil, append([]string{"serve", "--data", filepath.Join(dir, "data")}, c.args...)...)
		p.says(c.says...)
	}
	if _, err := os.Stat(filepath.Join(dir, "data")); err == nil {
		t.Error("a refused start made the directory")
	}
	run(t, exit.Usage, []string{"HOLDFAST_INITIAL_CLUSTER=a"}, "serve", "--data", dir).says("HOLDFAST_INITIAL_CLUSTER", "name=host:port")
}

// A node that waits for the others tells who asks it for locks whom it waits
// for, and can be stopped.
func TestServeStopsWhileFounding(t *testing.T) {
	t.Parallel()
	addr, clients := port.For(t), port.For(t)
	p := start(t, nil, "serve", "--data", filepath.Join(t.TempDir(), "data"), "--listen", clients, "--name", "a",
		"--initial-cluster", "a="+addr+",b="+port.For(t)+",c="+port.For(t))
	p.says("b does not answer")
	run(t, exit.Unreachable, nil, "lock", "list", "--server", clients).says("not bootstrapped yet: b does not answer")
	p.signal(unix.SIGTERM)
	p.expect(0).says("not bootstrapped yet")
}

// A node without its data is told how to take its place again.
func TestServeWithoutItsData(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3, "--log-level", "warn")
	lost := f.Nodes[2]
	f.kill(lost)
	if err := os.RemoveAll(lost.Dir); err != nil {
		t.Fatal(err)
	}
	run(t, exit.Permanent, nil, lost.ServeArgs()[1:]...).says("holdfast cluster remove n3", "holdfast cluster add", "--join")
}
