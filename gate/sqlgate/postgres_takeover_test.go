//go:build integration

package sqlgate_test

import (
	"context"
	"database/sql"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testwait"
)

func TestSuccessorWritesTheRowsOfItsPredecessor(t *testing.T) {
	for name, pause := range map[string]func(session){
		"idle":                  func(session) {},
		"in a statement":        func(s session) { s.start(`SELECT pg_sleep(600)`, "PgSleep") },
		"in COPY":               func(s session) { s.start(`COPY counter FROM STDIN`, "ClientRead") },
		"not reading":           func(s session) { s.start(`SELECT repeat('x', 10000) FROM generate_series(1, 100000)`, "ClientWrite") },
		"in a failed savepoint": func(s session) { s.run(`SAVEPOINT s`).fails("22012", `SELECT 1/0`) },
		"past its commit check": func(s session) { s.run(`SET CONSTRAINTS ALL IMMEDIATE`) },
		"in a deferred trigger": func(s session) {
			s.app.connect(`SELECT pg_advisory_lock_shared(7)`)
			s.run(`INSERT INTO ledger (token, hold) VALUES ('', 7)`).start(`COMMIT`, "advisory")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := newApp(t)
			pause(a.connect(`BEGIN`, a.fence(token(33)), increment))
			a.connect(a.armWithGrace(token(34), "0"), `BEGIN`, a.fence(token(34)), increment, `COMMIT`)

			pause(a.connect(`BEGIN`, a.fence(token(34)), increment))
			a.must(a.goGate(a.db, "invoices").Arm(t.Context(), token(35)))
			a.connect(increment)
			a.wantCounter(2)
		})
	}
}

func TestSuccessorOfACarriedLockEndsAGoHolder(t *testing.T) {
	a := newApp(t)
	prices := a.goGate(a.db, "prices")
	a.must(prices.Arm(t.Context(), tokenOf("prices", 1)))
	err := a.goGate(a.db, "invoices").Do(t.Context(), token(33), nil, func(ctx context.Context, tx *sql.Tx) error {
		a.must(prices.Carry(ctx, tx, tokenOf("prices", 1)))
		_, err := tx.Exec(increment)
		a.connect(a.armWithGrace(tokenOf("prices", 2), "0"), increment)
		return err
	})
	if fence.KindOf(err) != fence.KindStale {
		t.Errorf("got %v, want a stale token", err)
	}
	a.wantCounter(1)
}

func TestArmingEndsNoBystander(t *testing.T) {
	a, otherSchema := newApp(t), newApp(t)
	shop := shopAt(t, pgtest.Shared(t).Database(t))
	shop.schema = a.schema
	otherDatabase := installApp(shop)
	a.must(sqlgate.Install(t.Context(), a.db, sqlgate.Config{Schema: a.schema, Lock: "invoices", Slots: 2}))
	otherLock, otherSlot, foreign := tokenOf("prices", 1), token(1), token(99)
	otherSlot.Slot, foreign.Domain = 1, fence.Domain{9}
	bystanders := []session{
		a.connect(`BEGIN`, increment),
		a.connect(a.arm(otherLock), `BEGIN`, a.fence(otherLock)),
		a.connect(a.arm(otherSlot), `BEGIN`, a.fence(otherSlot)),
		otherSchema.connect(`BEGIN`, otherSchema.fence(token(33))),
		otherDatabase.connect(`BEGIN`, otherDatabase.fence(token(33))),
	}
	carrier := a.connect(`BEGIN`, a.carry(token(33)))
	a.connect(`BEGIN`, a.fence(token(33))) // makes the arming look for sessions
	successor := a.connect(a.armWithGrace(token(34), "0"))
	carrier.fails("ZHF15", `COMMIT`)

	holder := a.connect(`BEGIN`, a.fence(token(34)))
	successor.run(a.armWithGrace(token(34), "0")).fails("ZHF15", a.armWithGrace(token(33), "0")).fails("move --all.*ZHF12", a.armWithGrace(foreign, "0"))
	for _, slow := range []fence.Token{token(33), token(34), foreign} { // armings that were overtaken after their first step
		successor.run(fmt.Sprintf(`SELECT holdfast_guard_drain('%s', '0')`, slow))
	}

	// The holder commits during the grace, and its connection moves on to other work.
	finish := successor.start(a.armWithGrace(token(35), "1 minute"), "PgSleep")
	holder.run(`COMMIT; BEGIN`)
	a.must(finish())
	for _, s := range append(bystanders, holder) {
		s.run(`COMMIT`)
	}
}

func TestRightToEndAnOlderTransaction(t *testing.T) {
	a := newApp(t)
	holder, stranger := a.newRole("holder", ""), a.newRole("stranger", "")
	switched := a.newRole("switched", "IN ROLE "+stranger)
	a.exec(`ALTER ROLE ` + switched + ` SET role = ` + stranger)
	n := uint64(33)
	hold := func(role string) session {
		n++
		return a.connectAs(role).run(`BEGIN`, a.fence(token(n-1)), increment)
	}
	for successor, predecessor := range map[string]string{
		holder: holder, switched: switched,
		a.newRole("member", "IN ROLE "+holder):              holder,
		a.newRole("signaller", "IN ROLE pg_signal_backend"): holder,
	} {
		hold(predecessor)
		a.connectAs(successor).run(a.armWithGrace(token(n), "0"), increment)
	}

	successor := a.connectAs(stranger)
	old := hold(holder)
	successor.fails(fmt.Sprintf("session %d .*pg_signal_backend.*55P03", old.conn.PgConn().PID()), a.armWithGrace(token(n), "0"))
	old.run(`ROLLBACK`)
	successor.run(a.arm(token(n)))

	old = a.connectAs(holder).run(`BEGIN`, fmt.Sprintf(`SELECT holdfast_fence('{%s}', idle => '1 hour')`, token(n)), increment)
	n++
	successor.run(a.armWithGrace(token(n), "0"))
	old.fails("ZHF01", `COMMIT`)

	old = hold(holder)
	revocation := token(n)
	revocation.Mode = fence.Revocation
	successor.run(a.armWithGrace(revocation, "0"))
	old.fails("ZHF01", `COMMIT`)
	a.wantCounter(4)
}

func TestGraceFitsIntoTheStatementTimeout(t *testing.T) {
	t.Parallel()
	a := newApp(t)
	a.connect(`BEGIN`, a.fence(token(33)), increment)
	successor := a.connect(`SET statement_timeout = '600ms'`)
	testwait.Until(t, "an arming", func() bool { return successor.try(a.armWithGrace(token(34), "1 hour")) == nil })
	a.connect(increment)
}

func TestPreparedTransactionBlocksArming(t *testing.T) {
	a := newApp(t)
	name := "'" + a.schema + "'"
	s := a.connect(`BEGIN`, a.fence(token(33)), increment, `PREPARE TRANSACTION `+name, `SET lock_timeout = '50ms'`)
	s.fails("prepared transaction.*55P03", a.arm(token(34))).run(`COMMIT PREPARED `+name, a.arm(token(34)))
	a.wantCounter(1)
}

// Each holder reads the counter and writes it back. Nothing but the gate keeps them apart.
func TestRacingHoldersBehindAPooler(t *testing.T) {
	t.Parallel()
	a := installApp(shopAt(t, pgtest.Shared(t).Database(t)))
	pooled := openPG(t, pgtest.Shared(t).Pooler(t, "transaction")(a.value(`SELECT current_database()`)))
	var tokens, commits atomic.Uint64
	tokens.Store(33)
	job := func(arm func(fence.Token) string, meanwhile func()) {
		held := token(tokens.Add(1))
		if _, err := pooled.Exec(arm(held)); err != nil {
			return
		}
		tx, err := pooled.Begin()
		if err != nil {
			return
		}
		var n int // the first error below makes the commit fail
		_, _ = tx.Exec(a.fence(held))
		_ = tx.QueryRow(`SELECT n FROM counter WHERE id = 1`).Scan(&n)
		meanwhile()
		_, _ = tx.Exec(`UPDATE counter SET n = $1 WHERE id = 1`, n+1)
		if tx.Commit() == nil {
			commits.Add(1)
		}
	}
	// A successor may end nobody: it lacks the right, or is from an older release.
	raiseOnly := func(t fence.Token) string { return fmt.Sprintf(`SELECT holdfast.holdfast_guard_raise('%s')`, t) }
	losesUpdates := func() bool {
		var workers sync.WaitGroup
		for _, arm := range []func(fence.Token) string{a.arm, a.arm, raiseOnly} {
			workers.Go(func() {
				for range 50 {
					job(arm, runtime.Gosched)
				}
			})
		}
		workers.Wait()
		job(a.arm, func() { job(raiseOnly, func() {}) })
		return a.value(`SELECT n < $1 FROM counter WHERE id = 1`, commits.Load()) == "true"
	}
	if losesUpdates() || commits.Load() == 0 {
		t.Fatalf("the counter is %s after %d commits", a.value(`SELECT max(n) FROM counter`), commits.Load())
	}
	commits.Store(0)
	a.exec(`UPDATE counter SET n = 0; ALTER TABLE holdfast.holdfast_gate_step DISABLE TRIGGER holdfast_gate_check`)
	if !losesUpdates() {
		t.Error("no update was lost without the commit check")
	}
}
