//go:build integration

package sqlgate_test

import (
	"errors"
	"fmt"
	"testing"

	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/testwait"
)

func wantSuccessor(t testing.TB, err error, number uint64) {
	t.Helper()
	if stale, ok := errors.AsType[*fence.StaleError](err); !ok || stale.Seen.Number != number {
		t.Errorf("Join got %v, want a token that is stale because of %d", err, number)
	}
}

// A successor announces itself before it raises the mark. If the old token could still join,
// a holder that reconnects after each eviction would keep the successor from arming.
func TestPostgresJoinYieldsToAnAnnouncedSuccessor(t *testing.T) {
	a := newApp(t)
	other := tokenOf("prices", 1)
	bystander, early, late := a.connect(a.arm(other)), a.connect(), a.connect()
	blocker := a.connect(`BEGIN`, `SELECT FROM holdfast_gate WHERE lock = 'invoices' FOR UPDATE`)

	// This join passes its first verdict, and waits for the row during the announcement.
	joined := make(chan error, 1)
	go func() { joined <- early.try(a.join(token(33))) }()
	testwait.Until(t, "a waiting join", func() bool {
		return len(joined) > 0 || a.value(fmt.Sprintf(`SELECT cardinality(pg_blocking_pids(%d))`, early.pid())) != "0"
	})
	a.exec(`SELECT holdfast_guard_announce($1)`, token(34).String())
	late.fails("34 is being armed.*ZHF15", a.join(token(33))) // without waiting for the row
	blocker.run(`ROLLBACK`)
	if <-joined == nil {
		t.Error("a join that was waiting ignored the announcement")
	}

	conn, err := a.pools[0].Conn(t.Context())
	a.must(err)
	defer conn.Close()
	wantSuccessor(t, a.goGate(a.db, "invoices").Join(t.Context(), conn, token(33), sqlgate.JoinOptions{}), 34)
	a.wantValue("0", `SELECT count(*) FROM holdfast_join_session`)
	a.wantValue("33", `SELECT number FROM holdfast_gate_mark WHERE lock = 'invoices'`)
	bystander.run(a.join(other))
	late.run(a.arm(token(34)), a.join(token(34)))
}

// The same rule on MySQL and MariaDB. The successor dies between its announcement and its mark.
func TestMySQLJoinYieldsToAnAnnouncedSuccessor(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		other := tokenOf("prices", 1)
		old := s.session(`SET autocommit = 1`, callArm(token(1)), callArm(other))
		blocker, err := s.admin.BeginTx(s.Context(), nil)
		s.must(err)
		defer blocker.Rollback()
		s.must(execAll(s.Context(), blocker, `SELECT active FROM holdfast_gate WHERE lock_name = 'invoices' LOCK IN SHARE MODE`))
		successor, armed := s.session(), make(chan error, 1)
		go func() { armed <- successor.run(callArm(token(2))) }()
		s.await(`SELECT COUNT(*) = 1 FROM holdfast_gate_intent WHERE number = 2`)
		s.exec(`KILL ` + successor.id)
		<-armed
		s.await(`SELECT COUNT(*) = 0 FROM information_schema.PROCESSLIST WHERE id = ` + successor.id)
		s.must(blocker.Rollback())
		if mark := s.value(`SELECT number FROM holdfast_gate_mark WHERE lock_name = 'invoices'`); mark != "1" {
			s.Fatalf("the mark is %s, want 1", mark)
		}

		join := func(t fence.Token) string { return fmt.Sprintf(`CALL holdfast_join('%s', '%s')`, t.Lock, t) }
		s.wantText(old.run(join(token(1))), "ZHF15: stale token 1: the gate has seen 2")
		if s.value(`SELECT COUNT(*) FROM holdfast_gate_seat`) != "0" {
			s.Error("the refused join took a seat")
		}
		wantSuccessor(s.T, s.gate.Join(s.Context(), s.session(`SET autocommit = 1`).Conn, token(1)), 2)
		s.must(old.run(join(other)))
		s.joined(s.gate, 2)
	})
}
