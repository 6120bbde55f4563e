package etcdtest

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"holdfast/internal/harness/port"
	"holdfast/internal/testkit/partition"
)

// Holdfast describes three Holdfast members, m0 to m2, that serve the etcd API.
type Holdfast struct {
	Program string
	Flags   []string    // for every member
	TLS     *tls.Config // a client's settings, if Flags turn TLS on
	// Relays allows [Cluster.Isolate]. The members must not use TLS among themselves.
	Relays bool
}

// StartHoldfast builds the holdfast command into dir, and starts a cluster of it.
func StartHoldfast(dir string) (*Cluster, error) {
	path := filepath.Join(dir, "holdfast")
	if out, err := exec.Command("go", "build", "-buildvcs=false", "-o", path, "holdfast/cmd/holdfast").CombinedOutput(); err != nil {
		return nil, fmt.Errorf("etcdtest: build holdfast: %w\n%s", err, out)
	}
	return Holdfast{Program: path}.Start(dir)
}

// Start is like the function [Start].
func (h Holdfast) Start(dir string) (*Cluster, error) {
	ports, free, err := port.Reserve(9)
	if err != nil {
		return nil, err
	}
	c := &Cluster{dir: filepath.Join(dir, "members"), free: free}
	if h.Relays {
		c.peers = partition.New()
	}
	advertised := slices.Clone(ports[:3])
	for i := 0; i < 3 && err == nil && h.Relays; i++ {
		advertised[i], err = c.peers.Relay(ports[i], i, holdfastSender)
	}
	for i := 0; i < 3 && err == nil; i++ {
		name, m := fmt.Sprint("m", i), &member{peer: ports[i], addr: ports[3+i], native: ports[6+i], tls: h.TLS}
		m.Args = append([]string{
			h.Program, "serve", "--name", name, "--data", filepath.Join(c.dir, name),
			"--listen", m.native, "--peer-listen", m.peer, "--peer-advertise", advertised[i], "--etcd-listen", m.addr,
			"--initial-cluster", fmt.Sprintf("m0=%s,m1=%s,m2=%s", advertised[0], advertised[1], advertised[2]),
		}, h.Flags...)
		c.members, err = append(c.members, m), m.Start()
	}
	if err == nil {
		err = c.ready()
	}
	if err != nil {
		c.Stop()
		return nil, err
	}
	return c, nil
}

// holdfastSender returns the member that names itself in the greeting of a connection.
func holdfastSender(greeting []byte) int {
	return slices.IndexFunc([]string{"m0", "m1", "m2"}, func(name string) bool { return bytes.Contains(greeting, []byte(`"name":"`+name+`"`)) })
}

// Cut is [Cluster.Isolate], but returns at once and does not wait for a recovery.
func (c *Cluster) Cut(t testing.TB, i int) { c.peers.Isolate(t, i) }

// Signal sends a signal to a member, such as one that freezes it.
func (c *Cluster) Signal(i int, sig os.Signal) error { return c.members[i].Signal(sig) }

// NativeAddr returns the address of a Holdfast member's own API.
func (c *Cluster) NativeAddr(i int) string { return c.members[i].native }

// Log returns what a member has printed.
func (c *Cluster) Log(i int) string { return c.members[i].Output() }

// Shutdown stops a member cleanly, and returns when it has exited.
func (c *Cluster) Shutdown(t testing.TB, i int) {
	t.Helper()
	m := c.members[i]
	m.StopSignal = syscall.SIGTERM
	defer func() { m.StopSignal = 0 }()
	if err := m.Stop(); err != nil {
		t.Fatal(err)
	}
}
