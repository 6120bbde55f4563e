//go:build integration

package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"holdfast/engine/cluster"
	"holdfast/internal/harness/localcluster"
)

// A fleet is a cluster of processes whose methods fail the test on an error.
type fleet struct {
	*localcluster.Cluster
	t       *testing.T
	clients []*cluster.Client // by client
}

// newFleet bootstraps a cluster of n nodes.
func newFleet(t *testing.T, n int, flags ...string) *fleet {
	t.Helper()
	p := prepareFleet(t, n, func(*localcluster.Node) {}, flags...)
	p.start(p.Nodes...)
	return p
}

// prepareFleet is newFleet without the start. It passes each node to adjust.
func prepareFleet(t *testing.T, n int, adjust func(*localcluster.Node), flags ...string) *fleet {
	t.Helper()
	c, err := localcluster.New(localcluster.Config{
		Size: n, Dir: t.TempDir(), Command: []string{binary(t), "serve"}, Flags: flags,
		Prepare: func(_ int, n *localcluster.Node) error {
			// A name can be used again after a removal, so it cannot name the directory.
			n.Dir, n.Env = filepath.Join(t.TempDir(), "data"), []string{"GOTRACEBACK=all", "TMPDIR=" + t.TempDir()}
			adjust(n)
			return nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return &fleet{Cluster: c, t: t}
}

// start starts nodes at the same time and waits until each is ready.
func (p *fleet) start(nodes ...*localcluster.Node) {
	p.t.Helper()
	executable := binary(p.t)
	if os.Getenv(soakVariable) == "" {
		executable = plainBinary(p.t)
	}
	for _, n := range nodes {
		p.launch(n, executable)
	}
	for _, n := range nodes {
		if _, err := n.AwaitReady(p.t.Context(), 0); err != nil {
			p.t.Fatal(err)
		}
	}
}

// begin starts a node and does not wait for it.
func (p *fleet) begin(n *localcluster.Node) {
	p.t.Helper()
	p.launch(n, binary(p.t))
}

// launch gives each start a new log, so that no test finds a line of an earlier one.
func (p *fleet) launch(n *localcluster.Node, executable string) {
	p.t.Helper()
	n.Command[0], n.LogFile = executable, filepath.Join(p.t.TempDir(), "log")
	if err := n.Start(); err != nil {
		p.t.Fatal(err)
	}
}

// kill kills nodes at the same time with SIGKILL.
func (p *fleet) kill(nodes ...*localcluster.Node) {
	for _, n := range nodes {
		_ = n.Signal(os.Kill) // it may have exited
	}
	for _, n := range nodes {
		n.Kill()
	}
}

// signal sends a signal to a running node.
func (p *fleet) signal(n *localcluster.Node, sig os.Signal) {
	p.t.Helper()
	if err := n.Signal(sig); err != nil {
		p.t.Fatalf("signalling %s: %v\n%s", n.Name, err, n.Tail())
	}
}

// exits waits until a node exits by itself, and checks its exit code and its log.
func (p *fleet) exits(n *localcluster.Node, code int, texts ...string) {
	p.t.Helper()
	err := n.Process().WaitOrKill(patience)
	n.Kill() // so that later waits do not report this exit
	got := 0
	if failed, ok := errors.AsType[*exec.ExitError](n.Process().Wait()); ok {
		got = failed.ExitCode()
	}
	if err != nil || got != code {
		p.t.Fatalf("%s: exit code %d, want %d (%v)\n%s", n.Name, got, code, err, n.Tail())
	}
	for _, text := range texts {
		if !strings.Contains(n.Output(), text) {
			p.t.Errorf("%s did not log %q:\n%s", n.Name, text, n.Output())
		}
	}
}

// leader waits until a node leads.
func (p *fleet) leader() *localcluster.Node {
	p.t.Helper()
	lead, _, err := p.Leader(p.t.Context())
	if err != nil {
		p.t.Fatal(err)
	}
	return lead
}

// followers returns the running nodes that do not lead.
func (p *fleet) followers() []*localcluster.Node {
	p.t.Helper()
	return slices.DeleteFunc(p.Others(p.leader()), func(n *localcluster.Node) bool { return !n.Running() })
}

// equal waits until all nodes have applied the same entry, and compares their
// states. Nothing may be written meanwhile.
func (p *fleet) equal() {
	p.t.Helper()
	eventually(p.t, "equal states", func() bool {
		seen := map[uint64]string{}
		for _, n := range p.Nodes {
			st, err := n.StatusWithHash(p.t.Context())
			if err != nil {
				return false
			}
			if old, ok := seen[st.AppliedIndex]; ok && old != st.StateHash {
				p.t.Fatalf("two states at entry %d: %s and %s", st.AppliedIndex, old, st.StateHash)
			}
			seen[st.AppliedIndex] = st.StateHash
		}
		return len(seen) == 1
	})
}
