//go:build integration && linux

package conformance

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/clients/conformance/internal/history"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/faultproxy"
)

// A mishap is a fault of one seat. It is aimed at a step of one call, because a fault at a random
// time seldom meets the one message that matters. The seat's other calls suffer it too.
type mishap struct {
	kind *mishapKind // nil if the call has none
	step step
	// It begins so long after its step, to meet the later messages of that step too.
	after time.Duration
	lasts time.Duration
}

type step int

const (
	beforeCall step = iota
	afterGrant
	beforeRelease
)

type mishapKind struct {
	name string
	// begin returns the function that ends the fault, or nil if there is no fault to record.
	begin func(*conversation) (end func())
}

var (
	everySeatsMishaps = []*mishapKind{
		{"the links are cut", onLinks((*link).Cut, (*link).Restore)},
		{"connections are refused", onLinks((*link).refuse, (*link).Restore)},
		{"requests are lost", onLinks(func(l *link) { l.Stall(faultproxy.ToServer) }, (*link).dropStalled)},
		{"replies are lost", onLinks(func(l *link) { l.Stall(faultproxy.ToClient) }, (*link).dropStalled)},
		{"replies are late", onLinks(func(l *link) { l.Stall(faultproxy.ToClient) }, (*link).Restore)},
		{"requests are overtaken", onLinks((*link).detain, (*link).deliverDetained)},
		{"the client is paused", (*conversation).pauseClient},
		{"the client closes", (*conversation).closeClient},
		revocation,
	}
	revocation = &mishapKind{"the grant is revoked", (*conversation).revoke}
	// The locks of a steady client would be blocked for too long.
	killing = &mishapKind{"the client is killed", (*conversation).killClient}
)

func (p *plan) drawMishap(random *rand.Rand) {
	m := &p.mishap
	m.kind = oneOf(random, everySeatsMishaps...)
	m.step = oneOf(random, beforeCall, beforeCall, afterGrant, beforeRelease)
	m.after = oneOf(random, 0, between(random, 0, 20*time.Millisecond))
	m.lasts = between(random, 100*time.Millisecond, 1200*time.Millisecond)
	if p.seat.isFragile() && oneIn(random, 10) {
		m.kind = killing
	} else if p.seat.isFragile() && oneIn(random, 2) {
		m.lasts = between(random, fragileTTL*3/4, fragileTTL*2)
	}
	if m.kind == revocation {
		m.step = afterGrant
	}
	if m.step == afterGrant {
		p.holdFor = between(random, m.lasts/2, m.lasts*5/4)
	}
	if m.step == afterGrant && p.work == checkedWrite {
		p.work = uncheckedWrite // its lease may end, and the gate must then stop it
	}
}

// suffer begins the call's mishap if this is its step, and the seat has no other.
func (c *conversation) suffer(now step) {
	m, seat := c.mishap, c.seat
	if m.kind == nil || m.step != now || isClosed(c.search.faultsEnded) || !seat.mishap.TryLock() {
		return
	}
	begun := make(chan struct{})
	c.search.mishaps.Go(func() {
		defer seat.mishap.Unlock()
		<-time.After(m.after)
		from := c.search.now()
		end := m.kind.begin(c)
		close(begun)
		if end != nil {
			end()
			seat.endFault(history.Fault{Kind: m.kind.name, From: from})
		}
	})
	if m.after == 0 {
		<-begun
	}
}

func onLinks(begin, end func(*link)) func(*conversation) func() {
	return func(c *conversation) func() {
		for _, l := range c.seat.links {
			begin(l)
		}
		return func() {
			<-time.After(c.mishap.lasts)
			for _, l := range c.seat.links {
				end(l)
			}
		}
	}
}

func (c *conversation) pauseClient() (end func()) {
	process := c.caller.process
	if process.Pause(c.search.Context()) != nil {
		return nil // it was killed or has closed
	}
	return func() {
		<-time.After(c.mishap.lasts)
		check(c.search, process.Resume())
	}
}

func (c *conversation) killClient() (end func()) {
	seat := c.seat
	seat.mu.Lock()
	defer seat.mu.Unlock()
	victim := seat.retire()
	victim.killed = true
	victim.record.Killed = c.search.now()
	victim.process.Kill()
	return seat.startClient
}

// closeClient closes the client beside its running work, and replaces it once all of its calls have returned.
func (c *conversation) closeClient() (end func()) {
	seat := c.seat
	// A steady client that closes in an outage leaves its locks blocked for too long.
	resumeFaults := func() {}
	if !seat.isFragile() {
		if !c.search.serviceFault.TryRLock() {
			return nil
		}
		resumeFaults = c.search.serviceFault.RUnlock
	}
	seat.mu.Lock()
	defer seat.mu.Unlock()
	if seat.caller.needOpen > 0 {
		resumeFaults()
		return nil
	}
	closing := seat.retire()
	closing.record.Closing = c.search.now()
	shutdown := closing.begin(command{Op: "shutdown"})
	return func() {
		defer seat.startClient()
		defer resumeFaults()
		closing.receive(shutdown.replies, "closed")
		closing.calls.Wait()
		closing.input.Close()
		check(c.search, closing.process.WaitOrKill(patience))
	}
}

// revoke acts as an operator. The command may fail, as during an outage.
func (c *conversation) revoke() (end func()) {
	s := c.search
	r := history.Revocation{Token: c.call.Tokens[0], At: s.now(), Now: c.mishap.lasts.Milliseconds()%2 == 0}
	s.record(func(h *history.History) { h.Revocations = append(h.Revocations, r) })
	args := []string{"lock", "revoke", r.Token.Lock, "--token", r.Token.String(), fmt.Sprint("--now=", r.Now)}
	cmd := exec.CommandContext(s.Context(), *holdfastProgram, args...)
	_, variable := s.service.variables(s.service.addrs(0))
	cmd.Env = append(proc.Environ(), variable)
	s.mishaps.Go(func() { _ = cmd.Run() })
	return nil
}

// A link leads from one seat to one address of the service.
type link struct {
	*faultproxy.Proxy
	// detained is closed when the requests that are being held back may go on. It is nil at other times.
	detained atomic.Pointer[chan struct{}]
}

// newLinks returns a link for each address. They replace the addresses that servers advertise by
// their own, or the client would go around them. A client that asks a follower to forward names the
// leader, so requests get the reverse change.
func newLinks(t *testing.T, addrs []string) []*link {
	links := make([]*link, len(addrs))
	rename := func(d faultproxy.Direction, data []byte) []byte {
		for i, l := range links {
			from, to := []byte(addrs[i]), []byte(l.Addr())
			if d == faultproxy.ToServer {
				from, to = to, from
			}
			if len(from) == len(to) { // the frames have lengths
				data = bytes.ReplaceAll(data, from, to)
			}
		}
		return data
	}
	for i, addr := range addrs {
		l := &link{}
		l.Proxy = faultproxy.For(t, faultproxy.Config{Target: addr, NewFilter: func(conn *faultproxy.Conn) faultproxy.Filter {
			openedDuring := l.detained.Load()
			return func(d faultproxy.Direction, data []byte) []byte {
				detained := l.detained.Load()
				if d == faultproxy.ToServer && detained != nil && detained != openedDuring {
					conn.Client.Close()
					<-*detained
				}
				return rename(d, data)
			}
		}})
		links[i] = l
	}
	return links
}

func (l *link) refuse() {
	l.Refuse()
	l.Reset()
}

func (l *link) dropStalled() {
	l.Reset()
	l.Restore()
}

// detain holds back the next request of each open connection, and ends that connection for the client.
// New connections work, so the service gets the client's later requests first.
func (l *link) detain() { l.detained.Store(new(make(chan struct{}))) }

func (l *link) deliverDetained() { close(*l.detained.Swap(nil)) }

func (l *link) hasMetTraffic() bool {
	f := l.Faults()
	return f.Stalled+f.Reset+f.Refused > 0
}
