//go:build integration

package prune_test

import (
	"context"
	"database/sql"
	"fmt"
	"sync"
	"testing"

	"holdfast/cmd/internal/cli/prune"
	"holdfast/fence"
	"holdfast/internal/testkit/testwait"
)

// installFloor installs the gate and prunes once, because the first prune waits for open transactions.
func (p *prunable) installFloor() {
	p.install()
	p.marked("first")
	p.prune("first", prune.Result{Removed: 1})
}

// begin opens a transaction that keeps no snapshot, so pruning does not wait for it.
func (p *prunable) begin(statement string) *sql.Tx {
	tx := must(p.db.BeginTx(p.t.Context(), &sql.TxOptions{Isolation: sql.LevelReadCommitted}))(p.t)
	p.t.Cleanup(func() { _ = tx.Rollback() })
	must(tx.Exec(statement))(p.t)
	return tx
}

// Whoever arms, joins or commits first locks the lock's row in holdfast_gate, and then relies on
// its mark. Pruning must need that row exclusively, and must skip it rather than wait.
func TestPruneSkipsLockedRows(t *testing.T) {
	eachPrunable(t, func(t *testing.T, p *prunable) {
		p.installFloor()
		var open []*sql.Tx
		for i, mode := range []string{p.either("FOR SHARE", "LOCK IN SHARE MODE"), "FOR UPDATE"} {
			lock := p.marked(fmt.Sprint("order/", i)).Lock
			open = append(open, p.begin(fmt.Sprintf(`SELECT active FROM holdfast_gate WHERE %s = '%s' %s`, p.either("lock", "lock_name"), lock, mode)))
		}
		p.marked("order/unused")
		p.prune("order/", prune.Result{Removed: 1, InUse: 2})
		p.prune("order/", prune.Result{InUse: 2}) // a batch in which no row can be locked
		for _, tx := range open {
			check(t, tx.Rollback())
		}

		// The locked row, not the earlier list, decides which domain a lock serves.
		moved, to := p.marked("order/0"), foreignToken("order/0", 1)
		gate, job := p.open(moved.Lock), p.job("order/")
		job.Store = removeHook{job.Store, sync.OnceFunc(func() {
			check(t, gate.move(t.Context(), fence.Move{From: moved.Domain, Expected: []fence.Token{moved}, To: to.Domain, Token: to}))
		})}
		if got := must(job.Run(t.Context()))(t); got.Removed != 1 || got.InUse != 1 {
			t.Errorf("with a move after the list: got %+v, want one mark removed and one kept", got)
		}
	})
}

// A removeHook calls a function before each attempt to remove a batch.
type removeHook struct {
	prune.Store
	before func()
}

func (h removeHook) Remove(ctx context.Context, f prune.Floor, locks []string) (int64, error) {
	h.before()
	return h.Store.Remove(ctx, f, locks)
}

// A PostgreSQL block locks no row of the gate until it commits. Arming finds a stalled block of
// holdfast_carry by the token of the mark, so that mark must stay.
func TestPruneKeepsTheMarkOfAnOpenBlock(t *testing.T) {
	p := newPrunable(t, "postgres")
	p.installFloor()
	must(p.db.Exec(`CREATE TABLE orders (id int)`))(t)
	carry := func(token fence.Token) string { return fmt.Sprintf(`SELECT holdfast_carry('%s', '1 hour')`, token) }

	idle, stalled := p.begin(carry(p.marked("order/idle"))), p.begin(carry(p.marked("order/stalled")))
	p.marked("order/unused")
	p.prune("order/", prune.Result{Removed: 1, InUse: 2})
	check(t, idle.Commit())
	p.prune("order/", prune.Result{Removed: 1, InUse: 1})

	ended := make(chan error, 1)
	go func() {
		_, err := stalled.ExecContext(t.Context(), `COPY orders FROM STDIN`) // the driver sends no data
		ended <- err
	}()
	testwait.Until(t, "a stalled block", func() bool {
		return p.count(`pg_stat_activity WHERE datname = current_database() AND state = 'active' AND wait_event = 'ClientRead' AND query LIKE 'COPY%'`) == 1
	})
	p.marked("order/stalled")
	testwait.Until(t, "the end of the stalled block", func() bool { return len(ended) > 0 })
}

// Arming finds other blocks by their lock's name. Whether or not pruning keeps their marks, they
// must not commit after a successor has armed.
func TestPruneAdmitsNoOpenBlock(t *testing.T) {
	p := newPrunable(t, "postgres")
	p.installFloor()
	old := p.marked("order/1")
	block := p.begin(fmt.Sprintf(`SELECT holdfast_fence(ARRAY['%s'])`, old))
	must(p.job(old.Lock).Run(t.Context()))(t)
	p.marked(old.Lock)
	if block.Commit() == nil {
		t.Error("a block committed after its successor had armed")
	}

	// Arming does not end an idle block of holdfast_carry, so it can outlast its successor's mark.
	old = p.marked("order/2")
	block = p.begin(fmt.Sprintf(`SELECT holdfast_carry('%s', '1 hour')`, old))
	p.marked(old.Lock)
	p.prune(old.Lock, prune.Result{Removed: 1})
	if block.Commit() == nil {
		t.Error("a block committed after its successor's mark was pruned")
	}
}

// A joined connection may have left a prepared transaction, which the next holder finds by the join.
func TestPruneKeepsTheMarkOfAPreparedTransaction(t *testing.T) {
	p := newPrunable(t, "postgres")
	p.installFloor()
	db, joined := p.connect(), p.marked("order/1")
	db.SetMaxOpenConns(1)
	var pid int
	check(t, db.QueryRow(`SELECT pg_backend_pid()`).Scan(&pid))
	must(db.Exec(fmt.Sprintf(`CALL holdfast_join('%s', NULL)`, joined)))(t)
	must(db.Exec(`BEGIN; CREATE TABLE orders (id int); PREPARE TRANSACTION 'pruned'`))(t)
	finish := sync.OnceFunc(func() { must(p.db.Exec(`ROLLBACK PREPARED 'pruned'`))(t) })
	defer finish()
	check(t, db.Close())
	testwait.Until(t, "the end of the session", func() bool { return p.count(fmt.Sprint(`pg_stat_activity WHERE pid = `, pid)) == 0 })
	p.prune("order/", prune.Result{InUse: 1})
	finish()
	p.prune("order/", prune.Result{Removed: 1})
}
