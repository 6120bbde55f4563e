package dial

import (
	"context"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/base/sleep"
	"holdfast/internal/wire"
	"holdfast/internal/wire/holdfastv1"
)

// Leads asks a server whether it is the leader. known is false if it cannot be reached,
// or knows of no leader.
func (d *Dialer) Leads(ctx context.Context, endpoint string) (leads, known bool) {
	ctx, cancel := context.WithTimeout(ctx, maxTurn)
	defer cancel()
	c := d.connectOnce(ctx, endpoint, maxTurn)
	if c == nil || c.status.GetLeaderId() == 0 {
		return false, false
	}
	return c.leads(), true
}

// Successor asks the other members, for as long as stalled reports true, whether a
// newer leader has replaced the server of c. It returns the first member that says so,
// which leads or redirects, or "" if none does.
func (d *Dialer) Successor(ctx context.Context, c *Conn, stalled func() bool) string {
	servers := d.servers()
	configured := servers[:len(d.Endpoints)]
	rand.Shuffle(len(configured), func(i, j int) { configured[i], configured[j] = configured[j], configured[i] })
	for _, other := range d.connectedFirst(servers) {
		if c.SparesFor() > 0 && !d.pool.connected(other) {
			continue
		}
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
	term := old.status.GetTerm()
	for got := c.status; got != nil && stalled(); got = c.awaitLeader(ctx, term, electionPause/2) {
		if hasLeaderAfter(got, term) {
			if got.GetLeaderId() != old.status.GetNodeId() {
				return true
			}
			term = got.GetTerm() // the same member was elected again
		}
	}
	return false
}

func hasLeaderAfter(s *status, term uint64) bool { return s.GetLeaderId() != 0 && s.GetTerm() > term }

// awaitLeader returns the server's status once it knows a leader after the given term, or
// after about a second. It returns nil if the call fails. A stopping server answers at once, so
// an answer without news is held back until atLeast has passed.
func (l *link) awaitLeader(ctx context.Context, term uint64, atLeast time.Duration) *status {
	began := time.Now()
	req := connect.NewRequest(&holdfastv1.GetStatusRequest{})
	req.Header().Set(wire.AwaitLeaderHeader, strconv.FormatUint(term, 10))
	res, err := l.statusClient.CallUnary(ctx, req)
	if err != nil {
		return nil
	}
	if !hasLeaderAfter(res.Msg, term) {
		sleep.For(ctx, atLeast-time.Since(began))
	}
	return res.Msg
}

// underLoad adjusts the choice of c, a follower that was slow to answer. The service is then
// probably busy with many clients, so the client uses a kept connection to the leader
// without a redirect or a check.
func (s *Search) underLoad(c *Conn) *Conn {
	l := s.dialer.pool.toMember(c.status.GetLeaderId())
	if l == nil || s.refusals > 1 || l.Identity != c.Identity || !s.dialer.service.isMember(l.Addr) || slices.Contains(s.silent, l.Addr) {
		return c
	}
	leader := proto.CloneOf(c.status)
	leader.NodeId = leader.GetLeaderId()
	return &Conn{link: l, status: leader, latency: c.latency}
}

// connectOnce gives each address of an endpoint one turn. It returns nil if none connects.
// The connection stays in the pool.
func (d *Dialer) connectOnce(ctx context.Context, endpoint string, turn time.Duration) *Conn {
	a := d.newAttempts(ctx)
	a.try(endpoint, turn)
	return a.finish()
}

// connectedFirst moves the endpoints that need no new connection to the front.
func (d *Dialer) connectedFirst(endpoints []string) []string {
	var connected, others []string
	for _, e := range endpoints {
		if d.pool.connected(e) {
			connected = append(connected, e)
		} else {
			others = append(others, e)
		}
	}
	return append(connected, others...)
}
