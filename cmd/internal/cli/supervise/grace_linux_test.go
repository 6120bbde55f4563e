//go:build !portable

package supervise

import (
	"errors"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// The test relays the wrapper's orders to a guardian and asks both schedules what is due.
// It sends no signal, and the periods are so long that no delay of the test matters.
func TestGracePeriodIsExact(t *testing.T) {
	const grace, lease = 100 * time.Hour, 1000 * time.Hour
	lose := func(w *wrapper) { w.lose(errors.New("revoked")) }
	for name, c := range map[string]struct {
		left       time.Duration // of the lease
		event      func(*wrapper)
		term, kill time.Duration // from the start
	}{
		"not renewed":          {lease, func(*wrapper) {}, lease - grace, lease},
		"lost":                 {lease, lose, 0, grace},
		"lost near its expiry": {grace / 2, lose, 0, grace / 2},
	} {
		t.Run(name, func(t *testing.T) {
			w, g := newSupervisors(t, grace, c.left)
			before := bootNow()
			w.extend()
			c.event(w)
			relayOrders(w, g)
			after := bootNow()
			checkTerm(t, "guardian", g.lease, before+c.term, after+c.term)
			checkTerm(t, "wrapper", w.backup, before+c.term, after+c.term+backupDelay)
			checkKill(t, "guardian", g.lease, before+c.kill, after+c.kill)
			checkKill(t, "wrapper", w.backup, before+c.kill, after+c.kill)
		})
	}
}

func TestStoppedServiceGetsTheWholeGracePeriod(t *testing.T) {
	const grace = 100 * time.Hour
	w, g := newSupervisors(t, grace, 10*grace)
	w.cmd.Service = true
	before := bootNow()
	w.requestStop(unix.SIGTERM)
	relayOrders(w, g)
	after := bootNow()
	checkKill(t, "guardian", g.stop, before+grace, after+grace)
	checkKill(t, "wrapper", w.stop.backup, before+grace, after+grace+backupDelay)
}

// newSupervisors returns a wrapper and a guardian that have no command.
func newSupervisors(t *testing.T, grace, lease time.Duration) (*wrapper, *guardian) {
	cmd := Command{Grace: grace, Lease: &renewedLease{ttl: lease}, Logf: t.Logf, Explain: error.Error}
	return &wrapper{cmd: cmd, conn: &conn{out: make(chan any, connBacklog)}}, &guardian{grace: grace}
}

func relayOrders(w *wrapper, g *guardian) {
	for len(w.conn.out) > 0 {
		g.handleOrder((<-w.conn.out).(order))
	}
}

// checkTerm fails the test unless SIGTERM becomes due between the two instants.
func checkTerm(t *testing.T, who string, s schedule, earliest, latest instant) {
	t.Helper()
	early, _, _ := s.due(earliest - 1)
	if term, _, _ := s.due(latest); early || !term {
		t.Errorf("the %s sends SIGTERM %v after the start of the grace period", who, s.termAt-earliest)
	}
}

// checkKill is like checkTerm for SIGKILL.
func checkKill(t *testing.T, who string, s schedule, earliest, latest instant) {
	t.Helper()
	_, early, _ := s.due(earliest - 1)
	if _, kill, _ := s.due(latest); early || !kill {
		t.Errorf("the %s sends SIGKILL %v after the end of the grace period", who, s.killAt-earliest)
	}
}
