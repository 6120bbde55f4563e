//go:build integration

package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/internal/harness/localcluster"
)

// joiner makes one more node, which is to join.
func (p *fleet) joiner() *localcluster.Node {
	p.t.Helper()
	n, err := p.AddNode()
	if err != nil {
		p.t.Fatal(err)
	}
	n.Flags = nil
	return n
}

// add lets a node join, as its own log says, and waits until it has a vote.
func (p *fleet) add(n *localcluster.Node, env []string) {
	t := p.t
	t.Helper()
	var peers []string
	for _, m := range p.Others(n) {
		peers = append(peers, m.Peer)
	}
	if i := slices.Index(n.Flags, "--join"); i >= 0 { // it has joined before
		n.Flags = n.Flags[:i]
	}
	n.InitialCluster, n.Flags = "", append(n.Flags, "--join", strings.Join(peers, ","))
	p.begin(n)
	var words []string
	eventually(t, "the node says how it is added", func() bool {
		if err := n.Err(); err != nil {
			t.Fatal(err)
		}
		_, rest, ok := strings.Cut(n.Output(), "holdfast cluster add ")
		words = strings.FieldsFunc(rest, func(r rune) bool { return r == ' ' || r == '"' || r == '\n' || r == '\\' })
		return ok && len(words) >= 3
	})
	if got := run(t, 0, env, append([]string{"cluster", "add"}, words[:3]...)...).stdout.String(); !strings.HasPrefix(got, words[0]+" is added") {
		t.Errorf("cluster add prints %q", got)
	}
	eventually(t, "its vote", func() bool {
		for _, m := range clusterStatus(t, env).Members {
			if m.Name == words[0] {
				return m.Role == "voter" && m.Ready != nil && *m.Ready
			}
		}
		return false
	})
}

// gone waits until a node has ended because it was removed, and takes it out.
func (p *fleet) gone(n *localcluster.Node) {
	p.t.Helper()
	p.exits(n, exit.Permanent, "was removed from its cluster", "new, empty data directory")
	p.Nodes = p.Others(n)
}

// TestMembersChangedUnderLoad: nodes join, hand over, are removed and replaced
// by the commands that people type, while clients work: no acknowledged grant
// is lost, tokens only rise, what was held and who waited is as before, no
// session ends, all states are equal.
//
// It is not parallel: its load would be one for the tests that measure times.
func TestMembersChangedUnderLoad(t *testing.T) {
	p := newFleet(t, 3, "--log-level", "warn")
	defer p.hangUp()
	env := []string{remote.EnvServer + "=" + p.Endpoints()}
	h := p.hold(env)
	four := p.joiner()
	p.add(four, env)
	h.check("with one more")

	run(t, 0, env, "cluster", "transfer", "n4")
	if st, err := four.Status(t.Context()); st.GetRole() != localcluster.RoleLeader {
		t.Errorf("after the transfer n4 is %v, %v", st, err)
	}
	h.check("after the transfer")

	one := p.Nodes[0]
	run(t, 0, env, "cluster", "remove", "n1")
	p.gone(one)
	run(t, exit.Permanent, nil, one.ServeArgs()[1:]...).says("was removed from its cluster")
	h.check("without n1")

	again := p.joiner() // n1's machine, with an empty directory
	again.Name = "n1"
	p.add(again, env)
	h.check("with n1 anew")

	run(t, 0, env, "cluster", "remove", "n4") // which leads
	p.gone(four)
	h.check("without the one that led")
	h.release()
}

func TestJoinRefusals(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	for says, args := range map[string][]string{
		"mutually exclusive": {"--name", "a", "--join", "127.0.0.1:1", "--initial-cluster", "a=127.0.0.1:7434"},
		"needs a name":       {"--join", "127.0.0.1:1"},
		"want host:port":     {"--name", "a", "--join", "nowhere"},
		"wildcard":           {"--name", "a", "--join", "0.0.0.0:7434"},
	} {
		run(t, exit.Usage, nil, append([]string{"serve", "--data", dir}, args...)...).says(says)
	}
	if _, err := os.Stat(dir); err == nil {
		t.Error("a refused start made the directory")
	}
	s := startService(t, "serve", "--data", dir, "--listen", "127.0.0.1:0")
	s.signal(15)
	s.expect(0)
	run(t, exit.Permanent, nil, "serve", "--data", dir, "--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0", "--name", "a", "--join", "127.0.0.1:1").
		says("cannot join a cluster", "choose an empty directory")
	run(t, exit.Usage, nil, "cluster", "add", "n2").says("--peer HOST:PORT is missing")
}
