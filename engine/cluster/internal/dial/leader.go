package dial

import (
	"context"
	"math/rand/v2"
	"time"
)

// successorInterval is how often [Dialer.Successor] polls a member.
const successorInterval = 40 * time.Millisecond

// Leads asks a server whether it is the leader. known is false if it cannot be reached,
// or knows of no leader.
func (d *Dialer) Leads(ctx context.Context, endpoint string) (leads, known bool) {
	ctx, cancel := context.WithTimeout(ctx, maxTurn)
	defer cancel()
	c := d.connectOnce(ctx, endpoint, maxTurn)
	if c == nil {
		return false, false
	}
	defer c.Close()
	status, err := c.getStatus(ctx)
	if err != nil || status.GetLeaderId() == 0 {
		return false, false
	}
	return status.GetLeaderId() == status.GetNodeId(), true
}

// Successor asks the other members, for as long as stalled reports true, whether a
// newer leader has replaced the server of c. It returns the first member that says so,
// which leads or redirects, or "" if none does.
func (d *Dialer) Successor(ctx context.Context, c *Conn, stalled func() bool) string {
	servers := d.servers()
	configured := servers[:len(d.Endpoints)]
	rand.Shuffle(len(configured), func(i, j int) { configured[i], configured[j] = configured[j], configured[i] })
	for _, other := range servers {
		if other != c.Addr && stalled() && d.knowsSuccessor(ctx, other, c, stalled) {
			return other
		}
	}
	return ""
}

func (d *Dialer) knowsSuccessor(ctx context.Context, endpoint string, old *Conn, stalled func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, maxTurn)
	defer cancel()
	c := d.connectOnce(ctx, endpoint, minTurn)
	if c == nil {
		return false
	}
	defer c.Close()
	var err error
	for status := c.status; err == nil && stalled(); status, err = c.getStatus(ctx) {
		if leader := status.GetLeaderId(); leader != 0 && leader != old.status.GetNodeId() && status.GetTerm() > old.status.GetTerm() {
			return true
		}
		Sleep(ctx, successorInterval)
	}
	return false
}

// connectOnce gives each address of an endpoint one turn. It returns nil if none connects.
func (d *Dialer) connectOnce(ctx context.Context, endpoint string, turn time.Duration) *Conn {
	a := d.newAttempts(ctx)
	a.try(endpoint, turn)
	return a.finish()
}
