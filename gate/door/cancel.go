package door

import (
	"context"
	"time"

	"holdfast/fence"
)

// A cancellation is the end of a cancelled request that no longer counts as in flight.
type cancellation struct {
	token fence.Token
	at    time.Time
}

// MarkCancelled declares that the request's work was cancelled, so that it counts for
// Config.AfterCancel after Leave. [Visit.Context] and [Visit.Stream] do so when their
// contexts end.
func (v *Visit) MarkCancelled() { v.cancelled.Store(true) }

// watch makes the request count as cancelled if ctx ends before Leave or stop is called.
func (v *Visit) watch(ctx context.Context) (stop func()) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.mu.work = ctx
	return v.stopWatching
}

func (v *Visit) stopWatching() {
	v.mu.Lock()
	ctx := v.mu.work
	v.mu.work = nil
	v.mu.Unlock()
	if ctx == nil {
		return
	}
	// A driver that copies the deadline to its socket can return before the context's timer fires.
	deadline, limited := ctx.Deadline()
	if ctx.Err() != nil || limited && !time.Now().Before(deadline) {
		v.MarkCancelled()
	}
}

func (r *room) noteCancellation(t fence.Token) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.cancellations[t.Slot] = cancellation{token: t, at: time.Now()}
}

// warnOfCancellation is called when t has become the mark. It only warns, because the
// cancelled request's driver may well have stopped its statement.
func (d *Door) warnOfCancellation(ctx context.Context, t fence.Token) {
	d.room.mu.Lock()
	last, ok := d.room.mu.cancellations[t.Slot]
	delete(d.room.mu.cancellations, t.Slot)
	d.room.mu.Unlock()
	if ago := time.Since(last.at); ok && ago < d.maxRequest {
		d.log.WarnContext(ctx, "a newer token was armed while a cancelled request may still take effect; set door.Config.AfterCancel to wait for it",
			"gate", d.guard.Gate, "lock", d.guard.Lock, "token", t.Number, "cancelled_token", last.token.Number, "ago", ago.Round(time.Millisecond).String())
	}
}
