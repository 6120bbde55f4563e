//go:build integration

package prune_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/engine/cluster"
	"holdfast/fence"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/testbin"
)

var pruneMarks = flag.Int("marks", 3000, "number of marks in TestPruneUnderTraffic, in whole thousands")

func orderLock(n int) string { return fmt.Sprintf("order/%07d", n) }

// seed stores the rows that one fenced write of each order leaves. Arming them all would take too long.
func (p *prunable) seed(t fence.Token) {
	t.Lock = "x"
	head := strings.TrimSuffix(t.String(), "x")
	numbers := p.either(`generate_series(0, 999) AS numbers (n)`, `(WITH RECURSIVE s (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM s WHERE n < 999) SELECT n FROM s) AS numbers`)
	slot := fmt.Sprintf(`name, '%s', 0, %d, concat('%s', name)`, t.Domain, t.Number, head)
	inserts := []string{
		fmt.Sprintf(`holdfast_gate SELECT name, '%s'`, t.Domain),
		`holdfast_gate_mark SELECT ` + slot + `, now(), ` + p.either(`holdfast_guard_session()`, `USER()`),
		p.either(`holdfast_gate_intent SELECT `+slot, fmt.Sprintf(`holdfast_gate_writer SELECT name, 0, UUID(), '%s', %d`, t.Domain, t.Number)),
	}
	for first := 0; first < *pruneMarks; first += 1000 {
		for _, insert := range inserts {
			must(p.db.Exec(fmt.Sprintf(`INSERT INTO %s FROM (SELECT concat('order/', lpad(concat(n + %d), 7, '0')) AS name FROM %s) AS orders`, insert, first, numbers)))(p.t)
		}
	}
}

// writeAs acquires a lock, arms the gate and commits a fenced transaction.
func (p *prunable) writeAs(ctx context.Context, lock string) (err error) {
	g, err := p.client.Acquire(ctx, lock, cluster.AcquireOptions{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, g.Release(ctx)) }()
	if err := p.arm(g.Token()); err != nil {
		return err
	}
	tx, err := p.db.Begin()
	if err != nil {
		return err
	}
	_, err = tx.Exec(fmt.Sprintf(p.either(`SELECT holdfast_fence(ARRAY['%[2]s'])`, `CALL holdfast_carry('%s', '%s')`), lock, g.Token()))
	return errors.Join(err, tx.Commit())
}

// startTraffic writes random orders, and offers an old token for the next order that pruning will reach.
func (p *prunable) startTraffic(old fence.Token) (stop func()) {
	const workers = 2
	var wg sync.WaitGroup
	var stopped atomic.Bool
	p.db.SetMaxIdleConns(2 * workers)
	next := fmt.Sprintf(`SELECT %s FROM holdfast_gate_mark WHERE %[1]s > '%%s' AND number = %d ORDER BY 1 LIMIT 1`, p.either("lock", "lock_name"), old.Number+1)
	for worker := range workers {
		wg.Go(func() {
			var slowest time.Duration
			pace := time.Tick(25 * time.Millisecond)
			racing, random, rounds := old, old, 0
			for ; !stopped.Load() && !p.t.Failed(); rounds++ {
				_ = p.db.QueryRow(fmt.Sprintf(next, racing.Lock)).Scan(&racing.Lock) // none is left at the end
				p.wantStale(racing.Lock, p.arm(racing))
				random.Lock = orderLock(rand.N(*pruneMarks/workers)*workers + worker)
				p.wantStale(random.Lock, p.arm(random))
				began := time.Now()
				if err := p.writeAs(context.Background(), random.Lock); err != nil {
					p.t.Errorf("the holder of %s: %v", random.Lock, err)
				}
				slowest = max(slowest, time.Since(began))
				<-pace
			}
			p.t.Logf("%d holders, the slowest in %v; %d old tokens", rounds, slowest, 2*rounds)
		})
	}
	return func() {
		stopped.Store(true)
		wg.Wait()
	}
}

func (p *prunable) logSize(when string) {
	if p.mysql == nil {
		var bytes int
		check(p.t, p.db.QueryRow(`SELECT sum(pg_total_relation_size(oid))::bigint FROM pg_class WHERE relnamespace = 'holdfast'::regnamespace AND relkind = 'r'`).Scan(&bytes))
		p.t.Logf("%s: %d bytes per lock", when, bytes / *pruneMarks)
	}
}

func TestPruneUnderTraffic(t *testing.T) {
	binary := testbin.Holdfast(t)
	eachPrunable(t, func(t *testing.T, p *prunable) {
		p.install()
		old := p.ended(orderLock(0))
		seeded := p.ended(orderLock(0))
		p.seed(seeded)
		p.logSize("before")
		stop := p.startTraffic(old)
		defer stop()

		command := p.command(binary, "--prefix", "order/")
		began := time.Now()
		first := &proc.Program{Args: command}
		check(t, first.Start())
		defer first.Kill()
		must(first.AwaitOutput(regexp.MustCompile(`marks so far: \d+ removed`)))(t)
		_ = first.Signal(os.Interrupt) // a small run may have finished
		err := first.Process().Wait()
		if out := first.Output(); !strings.Contains(out, "interrupted after removing") && p.count(fmt.Sprint("holdfast_gate_mark WHERE number = ", seeded.Number)) > 100 {
			t.Errorf("the interrupted run: %v\n%s", err, out)
		}
		out := run(t, nil, command...)
		t.Logf("in %v:\n%s%s", time.Since(began), first.Output(), out)
		stop()

		run(t, nil, append(command, "-o", "json")...)
		if left := p.count("holdfast_gate_mark"); left != 0 {
			t.Errorf("%d marks are left", left)
		}
		if p.mysql == nil {
			must(p.db.Exec(`VACUUM FULL holdfast_gate_mark, holdfast_gate_intent`))(t)
			p.logSize("after")
		}
	})
}
