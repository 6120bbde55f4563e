//go:build linux

package main

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"os"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/base/sleep"
	"holdfast/internal/driver"
)

// A task is one goroutine of a worker, on one lock.
type task struct {
	*worker
	name, lock string
	ledger     ledger
	rng        *rand.Rand
	tries      int
}

func (w *worker) task(ctx context.Context, db *sql.DB, i int, lock string) (err error) {
	t := &task{worker: w, name: fmt.Sprintf("%s/%d", w.Site, i), lock: lock, rng: rand.New(rand.NewPCG(w.Seed, uint64(i)))}
	for {
		if isFile(lock) {
			t.ledger, err = openFile(ctx, w.Dir, lock, w.Gated)
		} else {
			t.ledger, err = openPostgres(ctx, db, lock, w.Gated)
		}
		if ctx.Err() != nil {
			return nil
		}
		if err == nil {
			break
		}
		fmt.Fprintln(os.Stderr, lock, err)
		sleep.For(ctx, 100*time.Millisecond) // the bound is short, and many begin at once
	}
	for ctx.Err() == nil {
		err := t.try(ctx)
		if err == nil && t.rng.IntN(4) == 0 {
			err = t.look(ctx)
		}
		if err == nil && t.rng.IntN(10) == 0 {
			err = t.revoke(ctx)
		}
		if err != nil {
			return err
		}
		sleep.For(ctx, time.Duration(t.rng.IntN(60))*time.Millisecond)
	}
	return nil
}

// begin names the next thing that the task does.
func (t *task) begin(kind string) record {
	t.tries++
	return record{Kind: kind, Op: fmt.Sprintf("%s/%s/%d", t.Name, t.lock, t.tries), Task: t.name, Lock: t.lock}
}

// try takes the lock once, and writes or reads under it. The name of the try is
// published with the grant, so that a watcher can tell whose it is.
func (t *task) try(ctx context.Context) error {
	r := t.begin(kindAcquire)
	r.Shared = isShared(t.lock) && t.rng.IntN(2) == 0
	if err := t.note(r); err != nil {
		return err
	}
	var opts []holdfast.AcquireOption
	if g := t.ledger.gate(); g != nil {
		opts = append(opts, holdfast.Arm(g))
	}
	asking, cancel := context.WithTimeout(ctx, t.AcquireTimeout)
	terms := cluster.AcquireOptions{Shared: r.Shared, Limit: permits(r.Lock), Value: []byte(r.Op)}
	g, err := t.client.Acquire(asking, r.Lock, terms, opts...)
	cancel()
	if err != nil {
		return t.note(record{Kind: kindFailed, Op: r.Op, Text: err.Error()})
	}
	if err := t.note(record{Kind: kindGranted, Op: r.Op, Number: g.Token().Number, Slot: g.Token().Slot, Until: believes(g)}); err != nil {
		return err
	}
	if t.rng.IntN(50) == 0 { // some take their time, and do not listen when they are asked to stop
		sleep.For(ctx, t.TTL/2+time.Duration(t.rng.Int64N(int64(t.TTL*3/2))))
	}
	if r.Shared {
		err = t.study(r.Op, g)
	} else {
		err = t.work(r.Op, g)
	}
	if err != nil {
		return err
	}
	return t.release(r, g)
}

// release ends the grant of a request.
func (t *task) release(request record, g *holdfast.Grant) error {
	if err := t.note(record{Kind: kindRelease, Op: request.Op, Until: believes(g)}); err != nil {
		return err
	}
	err := g.Release(context.Background())
	r := record{Kind: kindReleased, Op: request.Op, Result: resultUnknown, Text: text(err)}
	// Of a grant that was lost only the service knows how long it held on.
	if g.State() == holdfast.StateReleased {
		r.Result = resultDone
	}
	return t.note(r)
}

// believes is the instant until which the client is entitled to go on, or 0 if
// it has given up. The clock is read first, so it says too little, if anything.
func believes(g *holdfast.Grant) int64 {
	at := now()
	if left := g.Deadline(); left > 0 {
		return at + int64(left)
	}
	return 0
}

func settled(err error) string {
	if err == nil {
		return resultDone
	}
	return resultUnknown
}

func text(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// work reads, thinks and writes, one to three times. It does not look whether
// it still holds the lock: that is the gate's part, and a client that is
// stopped between the look and the write would have looked in vain.
func (t *task) work(op string, g *holdfast.Grant) error {
	token := g.Token()
	for i := range 1 + t.rng.IntN(3) {
		ctx, cancel := context.WithTimeout(context.Background(), t.AcquireTimeout)
		version, err := t.ledger.read(ctx, token.Slot)
		if err != nil {
			cancel()
			return nil // the resource was not reached: nothing is written
		}
		sleep.For(ctx, time.Duration(t.rng.IntN(80))*time.Millisecond)
		e := entry{version: version + 1, number: token.Number, name: fmt.Sprintf("%s/%d", op, i)}
		err = t.note(record{Kind: kindWrite, Op: op, Write: e.name, Version: e.version, Until: believes(g)})
		if err != nil {
			cancel()
			return err
		}
		failed := t.ledger.write(ctx, token, e)
		cancel()
		err = t.note(record{Kind: kindWrote, Op: op, Write: e.name, Result: verdict(failed), Text: text(failed)})
		if err != nil || failed != nil {
			return err
		}
	}
	return nil
}

// study reads two to four times what nobody may write meanwhile.
func (t *task) study(op string, g *holdfast.Grant) error {
	for range 2 + t.rng.IntN(3) {
		ctx, cancel := context.WithTimeout(context.Background(), t.AcquireTimeout)
		version, err := t.ledger.read(ctx, g.Token().Slot)
		cancel()
		if err != nil {
			return nil
		}
		if err := t.note(record{Kind: kindSaw, Op: op, Version: version, Until: believes(g)}); err != nil {
			return err
		}
		sleep.For(context.Background(), time.Duration(t.rng.IntN(80))*time.Millisecond)
	}
	return nil
}

// look reads who holds the lock.
func (t *task) look(ctx context.Context) error {
	r := t.begin(kindGet)
	if err := t.note(r); err != nil {
		return err
	}
	holders, err := t.holders(ctx)
	r.Kind, r.Result, r.Text = kindGot, settled(err), text(err)
	for _, h := range holders {
		r.Holders = append(r.Holders, h.Grant)
	}
	return t.note(r)
}

// holders are the grants of the lock.
func (t *task) holders(ctx context.Context) ([]cluster.Holder, error) {
	asking, cancel := context.WithTimeout(ctx, t.TTL)
	defer cancel()
	l, err := t.client.Get(asking, t.lock, cluster.GetOptions{})
	if driver.KindOf(err) == driver.NotFound {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return l.Holders, nil
}

// revoke takes the lock from one of its holders, as an operator does: politely
// or at once. Half of the time the gate is told, too.
func (t *task) revoke(ctx context.Context) error {
	all, err := t.holders(ctx)
	if err != nil || len(all) == 0 {
		return nil
	}
	r := t.begin(kindRevoke)
	holder := all[t.rng.IntN(len(all))]
	r.Grant, r.Now = holder.Grant, t.rng.IntN(3) == 0
	if err := t.note(r); err != nil {
		return err
	}
	asking, cancel := context.WithTimeout(ctx, t.AcquireTimeout)
	defer cancel()
	revoked, err := t.client.Revoke(asking, t.lock, r.Grant, cluster.RevokeOptions{Now: r.Now, By: t.name})
	r.Kind, r.Result, r.Text = kindRevoked, settled(err), text(err)
	if err == nil {
		r.Number, r.Slot = revoked.Token.Number, revoked.Token.Slot
	}
	if err := t.note(r); err != nil {
		return err
	}
	gate := t.ledger.gate()
	if err != nil || gate == nil || t.rng.IntN(2) == 0 || gate.Arm(asking, revoked.Token) != nil {
		return nil
	}
	r.Kind = kindArmed
	return t.note(r)
}
