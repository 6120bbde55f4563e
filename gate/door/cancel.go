package door

import (
	"context"
	"time"

	"holdfast/fence"
)

// suspectFailure is how long a request must have run for its failure to cause a warning.
const suspectFailure = 100 * time.Millisecond

// A cancellation is the end of a cancelled request that no longer counts as in flight.
type cancellation struct {
	token   fence.Token
	at      time.Time
	isGuess bool // the request has only failed slowly
}

// MarkCancelled declares that the request's work was cancelled, so that it counts for
// Config.AfterCancel after Leave. [Visit.Context] and [Visit.Stream] do so when their
// contexts end.
func (v *Visit) MarkCancelled() { v.cancelled.Store(true) }

// MarkFailed declares that the handler has failed in a way that its own timeout could explain.
// If the request has run for longer than Config.SlowFailure, it then counts as cancelled.
func (v *Visit) MarkFailed() {
	switch took := time.Since(v.entered); {
	case v.slowFailure > 0 && took > v.slowFailure:
		v.MarkCancelled()
	case v.slowFailure == 0 && took > suspectFailure:
		v.suspect.Store(true)
	}
}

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

func (r *room) noteCancellation(c cancellation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.cancellations[c.token.Slot] = c
}

// warnOfCancellation is called when t has become the mark. It only warns, because the
// cancelled request's driver may well have stopped its statement.
func (d *Door) warnOfCancellation(ctx context.Context, t fence.Token) {
	d.room.mu.Lock()
	last, ok := d.room.mu.cancellations[t.Slot]
	delete(d.room.mu.cancellations, t.Slot)
	d.room.mu.Unlock()
	ago := time.Since(last.at)
	if !ok || ago >= d.maxRequest {
		return
	}
	text, key := "a newer token was armed while a cancelled request may still take effect; set door.Config.AfterCancel to wait for it", "cancelled_token"
	if last.isGuess {
		text = "a newer token was armed soon after a request failed slowly, and a statement that its timeout abandoned may still take effect; " +
			"set door.Config.SlowFailure and AfterCancel to wait for it"
		key = "failed_token"
	}
	d.log.WarnContext(ctx, text, "gate", d.guard.Gate, "lock", d.guard.Lock, "token", t.Number, key, last.token.Number, "ago", ago.Round(time.Millisecond).String())
}
