//go:build integration

package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/render"
	"holdfast/internal/harness/localcluster"
	"holdfast/internal/testkit/testwait"
)

// pause stops a node's process for a while, during which the others work, and
// lets it go on.
func (h *held) pause(n *localcluster.Node, limit time.Duration, what string) {
	t := h.p.t
	t.Helper()
	h.p.signal(n, unix.SIGSTOP)
	began, from := time.Now(), h.load.grants.Load()
	testwait.Within(t, limit+patience, "the pause of "+n.Name+", with grants", func() bool {
		return time.Since(began) > limit && h.load.grants.Load() > from+10 || len(h.load.fails) > 0
	})
	h.p.signal(n, unix.SIGCONT)
	h.check(what)
}

// retire stops a leader as its machine's shutdown would: it hands over first.
func (h *held) retire(n *localcluster.Node) {
	t := h.p.t
	t.Helper()
	before, err := n.Status(t.Context())
	if before.GetRole() != localcluster.RoleLeader {
		t.Fatalf("%s is %v, %v; want the leader", n.Name, before, err)
	}
	h.p.signal(n, unix.SIGTERM)
	h.p.exits(n, 0, "transferring leadership", "this node is stopping")
	if st, err := h.p.leader().Status(t.Context()); err != nil || st.NodeId == before.NodeId || st.Term <= before.Term {
		t.Errorf("after %v had stopped %v leads (%v)", before, st, err)
	}
}

// replace takes a dead node out, whose data are lost, and adds its machine as a
// new member, as the node's own words and the manual say.
func (h *held) replace(dead *localcluster.Node) {
	t := h.p.t
	t.Helper()
	if err := os.RemoveAll(dead.Dir); err != nil {
		t.Fatal(err)
	}
	if dead.InitialCluster != "" { // a founder
		run(t, exit.Permanent, nil, dead.ServeArgs()[1:]...).says("holdfast cluster remove "+dead.Name, "holdfast cluster add "+dead.Name+" --peer "+dead.Peer, "--join")
		if err := os.RemoveAll(dead.Dir); err != nil {
			t.Fatal(err)
		}
	}
	run(t, 0, h.env, "cluster", "remove", dead.Name)
	h.check("without " + dead.Name)
	h.p.add(dead, h.env)
}

// transfer hands leadership over, and checks who leads then.
func (h *held) transfer(to string) {
	t := h.p.t
	t.Helper()
	before, _ := h.p.leader().Status(t.Context())
	args := []string{"cluster", "transfer", "-o", "json"}
	if to != "" {
		args = append(args, to)
	}
	var said struct{ Leader, ID string }
	text := run(t, 0, h.env, args...).stdout.String()
	if err := json.Unmarshal([]byte(text), &said); err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	if to != "" && said.Leader != to || said.Leader == "" || said.ID == output.MemberID(before.GetNodeId()) {
		t.Errorf("a transfer from %016x to %q prints %s", before.GetNodeId(), to, text)
	}
	if now := h.p.leader(); now.Name != said.Leader {
		t.Errorf("%s leads, and transfer said %s", now.Name, said.Leader)
	}
	var last render.AuditJSON // of it, at the new leader
	text = run(t, 0, h.env, "audit", "--limit", "1", "-o", "json").stdout.String()
	if err := json.Unmarshal([]byte(text), &last); err != nil || last.Call != "transfer" || last.On != "leadership to "+said.Leader || last.Outcome != "done" {
		t.Errorf("after a transfer to %s the last record is %s (%v)", said.Leader, text, err)
	}
}

// TestFiveNodes: of five nodes the leader dies, two followers die, one is
// stopped for several election timeouts, one loses its data and is replaced,
// leadership is handed over in each way, and at last all die at once. After
// each all that was held, published and waited for is as before.
//
// It is not parallel: its load would be one for the tests that measure times.
func TestFiveNodes(t *testing.T) {
	p := newFleet(t, 5, "--log-level", "info", "--snapshot-every", "200")
	defer p.hangUp()
	h := p.hold([]string{remote.EnvServer + "=" + p.Endpoints()})
	rounds := 1
	if os.Getenv(soakVariable) != "" {
		rounds = 10
	}
	for round := range rounds {
		say := func(what string) string { return fmt.Sprintf("round %d: %s", round, what) }
		lead := p.leader()
		p.kill(lead)
		h.check(say("the leader killed"))
		h.pause(p.followers()[0], 3*time.Second, say("a follower paused while another was dead"))
		p.start(lead)

		dead := p.followers()[:2]
		p.kill(dead...)
		h.check(say("two followers killed"))
		p.start(dead...)

		h.pause(p.leader(), 3*time.Second, say("the leader paused"))

		lead = p.leader()
		h.retire(lead)
		h.check(say("the leader stopped"))
		p.start(lead)

		h.transfer(p.followers()[1].Name)
		h.check(say("a transfer by name"))
		h.transfer("")
		h.check(say("a transfer to whom the leader chooses"))

		lost := p.followers()[0]
		p.kill(lost)
		h.replace(lost)
		h.check(say("a node replaced"))
	}
	h.rest("all killed", func() {
		p.kill(p.Nodes...)
		p.start(p.Nodes...)
	})
	h.release()
	for _, n := range p.Nodes { // or its restarts had none to take
		files, _ := filepath.Glob(filepath.Join(n.Dir, "*", "snap", "*.snap"))
		if !slices.ContainsFunc(files, func(f string) bool { return !strings.HasSuffix(f, "-0000000000000001.snap") }) {
			t.Errorf("%s has no snapshot but the first: %q", n.Name, files)
		}
	}
}
