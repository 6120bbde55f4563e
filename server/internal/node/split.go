package node

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"holdfast/server/peer"
)

// A node with the data of a single-node service ignores --initial-cluster. If the other
// nodes in that list do the same, as after a restore on each of them, clients with one
// address list get one lock from each. So such a node checks who runs at those addresses.
const (
	splitCheckInterval = 2 * time.Second
	// splitSightings is how many checks in a row stop a running node. The other node may
	// only be running its own check, after which it exits.
	splitSightings = 3
)

// otherService returns an error if a node of --initial-cluster belongs to another service.
// With servingOnly, it ignores nodes that cannot grant locks at present.
func (n *Node) otherService(ctx context.Context, servingOnly bool) error {
	self := n.identity.answer(peer.Question{})
	for _, h := range askFounders(ctx, n.cfg, peer.Question{}) {
		a := h.answer
		if h.err != nil || a.State != peer.IsMember || a.Process == self.Process || servingOnly && a.Idle {
			continue
		}
		if a.Incarnation != self.Incarnation || a.ID == self.ID {
			return fmt.Errorf("%w: its data belongs to a single-node service, but %s at %s in its --initial-cluster belongs to another service, and both would grant the same locks. "+
				"Keep the data of only one node. Start each of the others with an empty data directory and --join HOST:PORT, the peer address of that node, and add them in turn with 'holdfast cluster add NAME --peer HOST:PORT'. "+
				"If this node is meant to run alone, remove --initial-cluster", ErrSetup, cmp.Or(h.founder.Name, a.Name), h.founder.Addr)
		}
	}
	return nil
}

// maySplit reports whether the node runs alone although it was given a list of several.
func (n *Node) maySplit(members int) bool {
	return members == 1 && len(n.cfg.Peers.Founders) > 1 && n.port != nil
}

// watchForSplit stops the node if another service turns up that it could not reach at its
// start. It returns once the node has stopped or has been joined by another.
func (n *Node) watchForSplit(ctx context.Context) {
	for sightings := 0; ; {
		select {
		case <-time.After(splitCheckInterval):
		case <-ctx.Done():
			return
		}
		if !n.maySplit(len(n.identity.answer(peer.Question{}).Members)) {
			return
		}
		if err := n.otherService(ctx, true); err == nil {
			sightings = 0
		} else if sightings++; sightings >= splitSightings {
			checkedNode{n}.Fail(err)
		}
	}
}
