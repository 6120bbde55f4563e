//go:build integration

package main

import (
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/engine/cluster"
	"holdfast/internal/harness/localcluster"
	"holdfast/internal/testkit/lockertest"
)

// Three nodes with the data of single-node services ignored their --initial-cluster, and
// each granted the same lock.
func TestMembersDoNotBecomeSeparateServices(t *testing.T) {
	t.Parallel()
	backup := filepath.Join(t.TempDir(), "backup")
	run(t, 0, dev(t).on(), "backup", backup)
	restore := func(t *testing.T, dir string) { run(t, 0, nil, "restore", backup, "--data", dir, "--keep-domain") }
	for name, fill := range map[string]func(t *testing.T, dir, first string){
		"restored on each": func(t *testing.T, dir, _ string) { restore(t, dir) },
		"each started alone": func(t *testing.T, dir, _ string) {
			s := startService(t, "serve", "--data", dir, "--listen", "127.0.0.1:0")
			s.signal(syscall.SIGTERM)
			s.expect(0)
		},
		"restored once and copied": func(t *testing.T, dir, first string) {
			if dir == first {
				restore(t, dir)
			} else if err := os.CopyFS(dir, os.DirFS(first)); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := prepareFleet(t, 3, func(*localcluster.Node) {})
			for _, n := range p.Nodes {
				fill(t, n.Dir, p.Nodes[0].Dir)
			}
			p.start(p.Nodes[0])
			env := []string{remote.EnvServer + "=" + p.Nodes[0].Client}
			for _, n := range p.Nodes[1:] {
				p.begin(n)
				p.exits(n, exit.Permanent, "belongs to another service", "empty data directory and --join", "holdfast cluster add")
				if err := os.RemoveAll(n.Dir); err != nil {
					t.Fatal(err)
				}
			}
			p.add(p.Nodes[1], env)
			p.add(p.Nodes[2], env)
			run(t, 0, nil, "cluster", "status", "--check", "--hash", "--server", p.Endpoints())
		})
	}
}

// The config file of a member that replaced another has join. After a restore it was told to
// start without that setting, which also turned off the check for a second service.
func TestReplacedMembersAreRestored(t *testing.T) {
	t.Parallel()
	backup := filepath.Join(t.TempDir(), "backup")
	run(t, 0, dev(t).on(), "backup", backup)
	p := prepareFleet(t, 3, func(*localcluster.Node) {})
	a, b, c := p.Nodes[0], p.Nodes[1], p.Nodes[2]
	for n, joins := range map[*localcluster.Node]string{a: c.Peer, b: c.Peer + "," + a.Peer} {
		run(t, 0, nil, "restore", backup, "--data", n.Dir, "--keep-domain")
		n.InitialCluster, n.Flags = "", append(n.Flags, "--join", joins)
	}
	p.start(b)
	p.start(a) // it does not know b, so b must notice while it runs
	p.exits(b, exit.Permanent, "in its --join belongs to another service")
	p.begin(b)
	p.exits(b, exit.Permanent, "empty data directory and --join")
	if err := os.RemoveAll(b.Dir); err != nil {
		t.Fatal(err)
	}
	env := []string{remote.EnvServer + "=" + a.Client}
	p.add(b, env)
	p.add(c, env)
	p.kill(a)
	p.start(a)
	p.leader()
}

func TestSeparateServicesThatMeetLaterStop(t *testing.T) {
	t.Parallel()
	p := prepareFleet(t, 3, func(*localcluster.Node) {})
	a, b, list := p.Nodes[0], p.Nodes[1], p.Nodes[0].InitialCluster
	a.InitialCluster, b.InitialCluster = "", ""
	p.start(a)
	p.kill(a)
	a.InitialCluster = list
	p.start(a)
	p.start(b)
	p.exits(a, exit.Permanent, "belongs to another service")
}

func TestStatusComparesAllAddresses(t *testing.T) {
	t.Parallel()
	a, b := dev(t), dev(t)
	both := []string{remote.EnvServer + "=" + a.addr + "," + b.addr}
	run(t, 0, both, "cluster", "status").says("warning", "more than one lock service")
	run(t, exit.Failure, both, "cluster", "status", "--check").says("more than one lock service")

	pinned := "HOLDFAST_SERVICE_DOMAIN=" + clusterStatus(t, a.on()).Domain
	start(t, a.on(), "run", "job", "--ttl", "5m", "--", "sleep", "600").runs("sleep")
	for range 8 {
		run(t, exit.Conflict, append(both, pinned), "run", "job", "--no-wait", "--", "true")
	}
	run(t, exit.Unreachable, append(b.on(), pinned), "lock", "list").says("belongs to another lock service")
	run(t, exit.Usage, a.on(), "lock", "list", "--service-domain", "prod").says("32 lower-case hexadecimal digits")
}

// Clients knew only their configured addresses and the leader's.
func TestHoldersOutliveAllMembers(t *testing.T) {
	t.Parallel()
	p := newFleet(t, 3)
	var renewals atomic.Int64
	holder, err := cluster.Dial(t.Context(), p.Endpoints(), &cluster.Options{TTL: time.Minute, KeepaliveInterval: time.Second, CallTimeout: 5 * time.Second, OnPulse: func(p holdfast.PulseInfo) {
		if p.Err == nil {
			renewals.Add(1)
		}
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer lockertest.Close(holder)
	grant, err := holder.Locker().Acquire(t.Context(), "held")
	if err != nil {
		t.Fatal(err)
	}
	env := func() []string { return []string{remote.EnvServer + "=" + p.Endpoints()} }
	primary := start(t, env(), "elect", "primary", "--ttl", "1m", "--stop-on-failure", "--", "sleep", "600").runs("sleep")
	command := groupOf(t, primary.PID(), "sleep")[0]

	add := func(name string) {
		n := p.joiner()
		n.Name = name
		p.add(n, env())
	}
	last := p.leader()
	for _, old := range append(p.Others(last), last) {
		if old != last {
			add("new-" + old.Name)
		}
		p.kill(old)
		p.Nodes = p.Others(old)
		p.leader()
		run(t, 0, env(), "cluster", "remove", old.Name)
	}
	add("new-" + last.Name)

	before := renewals.Load()
	eventually(t, "two more keepalives", func() bool { return renewals.Load() >= before+2 })
	eventually(t, "both sessions to be attached to the new leader", func() bool {
		attached := 0
		for s, err := range holder.Sessions(t.Context(), cluster.ListOptions{}) {
			if err == nil && s.Attached && len(s.Holds) == 1 {
				attached++
			}
		}
		return attached == 2
	})
	if err := grant.Err(); err != nil || !alive(command.PID) {
		t.Errorf("the holder's grant: %v; the primary says: %s", err, strings.TrimSpace(primary.stderr.String()))
	}
}
