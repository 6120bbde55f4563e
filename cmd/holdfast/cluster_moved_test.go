//go:build integration

package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"holdfast/cmd/internal/cli/clustercmd"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/engine/cluster"
	"holdfast/internal/harness/port"
)

// TestAllNodesMoved: the nodes of a cluster get new addresses all at one time, as
// with a new network. Started with a list that has the new ones they are the same
// cluster as before, and know it from then on.
func TestAllNodesMoved(t *testing.T) {
	t.Parallel()
	p := newFleet(t, 3, "--log-level", "info")
	env := []string{remote.EnvServer + "=" + p.Endpoints()}
	c := p.client("owner")
	if _, err := c.Put(t.Context(), "kept", []byte("as it was"), cluster.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	before := clusterStatus(t, env)
	p.kill(p.Nodes...)
	var list []string
	for _, n := range p.Nodes {
		n.Peer = port.For(t)
		list = append(list, n.Name+"="+n.Peer)
	}
	for _, n := range p.Nodes {
		n.PeerListen, n.InitialCluster = n.Peer, strings.Join(list, ",")
	}
	p.start(p.Nodes...)
	if l, err := c.Get(t.Context(), "kept", cluster.GetOptions{}); err != nil || string(l.Value) != "as it was" {
		t.Errorf("the value is %q, %v", l.Value, err)
	}
	addresses := func() (all []string) {
		for _, m := range clusterStatus(t, env).Members {
			all = append(all, m.Name+"="+m.PeerAddress)
		}
		slices.Sort(all)
		return all
	}
	eventually(t, "the new addresses", func() bool { return slices.Equal(addresses(), list) })
	if after := clusterStatus(t, env); after.Domain != before.Domain || fmt.Sprint(ids(after)) != fmt.Sprint(ids(before)) {
		t.Errorf("the cluster is %+v, and was %+v", after, before)
	}
}

// ids are those of a cluster's members.
func ids(c clustercmd.ClusterJSON) (all []string) {
	for _, m := range c.Members {
		all = append(all, m.ID)
	}
	slices.Sort(all)
	return all
}
