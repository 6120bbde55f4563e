package shard

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"holdfast"
)

// follow applies the plan of each new view. It returns when ctx is done, or when the
// worker has no shard left after a failure. The tasks run under functions.
func (w *worker) follow(ctx, functions context.Context, permit *holdfast.Grant) {
	// The view that shows the new permit may have arrived already.
	notify(w.updated)
	w.refresh()
	for {
		select {
		case <-ctx.Done():
			return
		case t := <-w.finished:
			w.reap(t)
			w.refresh()
		case <-w.outage.due:
			w.startProbe(ctx)
		case <-w.updated:
			v := w.latest.Load()
			if v == nil || permit.Err() != nil {
				continue
			}
			self, found := v.sessions[permit.Token().Number]
			if !found {
				continue
			}
			now := time.Now()
			w.resting = w.resting && w.rest.active(now)
			w.apply(functions, v, self, now)
			if !w.idle() {
				continue
			}
			w.resting, w.outage.cutOff = w.rest.active(now), len(w.outage.gates) > 0
			if w.resting || w.outage.cutOff {
				return
			}
		}
	}
}

// apply starts and stops tasks according to the plan. It also tries one abandoned shard
// regardless of the plan, which covers for a member that never requests its share.
func (w *worker) apply(ctx context.Context, v *view, self uint64, now time.Time) {
	var abandoned []int
	a := w.withoutRetries(v, self, now)
	for index, action := range a.plan(self) {
		t := w.tasks[index]
		free := v.shards[index].holder == 0
		onTrial := !free && a.shards[index].holder == 0
		allowed := !w.shardRests[index].active(now) && !w.outage.affects(index) && !onTrial && (free || !w.resting)
		wanted := action == request && allowed
		switch {
		case t == nil && w.outage.cutOff:
		case t == nil && wanted:
			w.start(ctx, index, false)
		case t == nil && allowed && v.abandoned(index, now):
			abandoned = append(abandoned, index)
		case t == nil:
		case wanted && w.hung(index):
			w.recordFailure(index, errHung)
		case action == yield:
			t.cancel(ErrMoved)
		case action != keep && !wanted && !t.try:
			t.cancelWait()
		}
	}
	if len(abandoned) > 0 {
		// A random choice keeps the members from all trying the same shard.
		w.start(ctx, abandoned[rand.N(len(abandoned))], true)
	}
}

// withoutRetries returns the assignment of v, in which a shard that failed here counts as
// free while another worker tries it. Otherwise each try would put that worker above its
// quota, and this one would take a healthy shard from it. The failure is forgotten once
// the shard has run for as long as its last rest. A shard whose gate this worker cannot reach
// counts as free too, unless it still runs here.
func (w *worker) withoutRetries(v *view, self uint64, now time.Time) *assignment {
	a := &assignment{members: v.members, shards: slices.Clone(v.shards)}
	for index, shard := range v.shards {
		r := &w.shardRests[index]
		switch {
		case w.outage.affects(index) && w.tasks[index] == nil:
			a.shards[index] = shardState{}
		case r.length == 0 || shard.holder == 0 || shard.holder == self:
		case !r.active(now) && now.Sub(v.heldSince[index]) > max(r.length, DefaultRest):
			*r = rest{}
		default:
			a.shards[index] = shardState{}
		}
	}
	return a
}

// idle reports whether the worker neither runs nor waits for a shard, apart from hung ones.
func (w *worker) idle() bool {
	for index := range w.tasks {
		if !w.hung(index) {
			return false
		}
	}
	return true
}

// reap removes a finished task, and records its failure.
func (w *worker) reap(t *task) {
	if t.isProbe {
		w.endProbe(t)
	} else {
		delete(w.tasks, t.index)
	}
	if t.outage != nil {
		w.recordOutage(t)
	}
	w.outage.schedule()
	switch {
	case t.failure == nil:
	case !t.started.Load() && !errors.Is(t.failure, holdfast.ErrArm) && isPermanent(t.failure):
		w.fail(fmt.Errorf("shard %d: %w", t.index, t.failure))
	case t.outage != nil && !t.unsure:
		// The outage explains the function's failure, so the rests do not grow.
		w.rest, w.shardRests[t.index] = rest{}, rest{}
		w.recordFailure(t.index, t.failure)
	default:
		w.recordFailure(t.index, t.failure)
	}
}

// recordFailure logs the failure of a shard and starts the rests.
func (w *worker) recordFailure(index int, failure error) {
	w.lastError = fmt.Errorf("shard %d: %w", index, failure)
	w.countFailure(w.lastError)
	now := time.Now()
	for _, r := range []*rest{&w.rest, &w.shardRests[index]} {
		r.start(now, w.opts.Rest)
		time.AfterFunc(r.until.Sub(now), w.refresh)
	}
	w.opts.Logger.Warn("shard failed", "shard", index, "error", failure, "rest", w.shardRests[index].length)
}
