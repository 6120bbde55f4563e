package shard

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"holdfast"
)

// follow applies the plan of each new view. It returns when ctx is done, or when the
// worker is resting and has no shard left. The tasks run under functions.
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
			w.apply(functions, v, self, now)
			if len(w.tasks) == 0 && w.rest.active(now) {
				return
			}
		}
	}
}

// apply starts and stops tasks according to the plan. It also tries one abandoned shard
// regardless of the plan, which covers for a member that never requests its share.
func (w *worker) apply(ctx context.Context, v *view, self uint64, now time.Time) {
	var abandoned []int
	for index, action := range v.plan(self) {
		t := w.tasks[index]
		free := v.shards[index].holder == 0
		allowed := !w.shardRests[index].active(now) && (free || !w.rest.active(now))
		wanted := action == request && allowed
		switch {
		case t == nil && wanted:
			w.start(ctx, index, false)
		case t == nil && allowed && v.abandoned(index, now):
			abandoned = append(abandoned, index)
		case t == nil:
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

// reap removes a finished task, and starts the rests if it failed.
func (w *worker) reap(t *task) {
	delete(w.tasks, t.index)
	if t.failure == nil {
		return
	}
	w.lastError = fmt.Errorf("shard %d: %w", t.index, t.failure)
	if !t.started.Load() && !errors.Is(t.failure, holdfast.ErrArm) && isPermanent(t.failure) {
		w.fail(w.lastError)
		return
	}
	now := time.Now()
	for _, r := range []*rest{&w.rest, &w.shardRests[t.index]} {
		r.start(now, w.opts.Rest)
		time.AfterFunc(r.until.Sub(now), w.refresh)
	}
	w.opts.Logger.Warn("shard failed", "shard", t.index, "error", t.failure, "rest", w.shardRests[t.index].length)
}
