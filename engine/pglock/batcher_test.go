package pglock

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func addCall(ctx context.Context, b *batcher, lock string) *pendingCall {
	c := &pendingCall{call: call{lock: lock}, ctx: ctx, turn: make(chan *transaction, 1)}
	b.add(c)
	return c
}

// wantSize returns the transaction of a call. The size 0 says that the call must be waiting.
func wantSize(t *testing.T, c *pendingCall, want int) *transaction {
	t.Helper()
	synctest.Wait()
	got := &transaction{}
	if len(c.turn) > 0 {
		got = <-c.turn
	}
	if len(got.calls) != want {
		t.Fatalf("the call for %s is in a transaction of %d, want %d", c.lock, len(got.calls), want)
	}
	return got
}

func TestOnlyAFewCallsRunSideBySide(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b batcher
		var running []*transaction
		for i := range fewCalls {
			running = append(running, wantSize(t, addCall(t.Context(), &b, fmt.Sprint(i)), 1))
		}
		var later []*pendingCall
		for i := range maxBatch + 5 {
			later = append(later, addCall(t.Context(), &b, fmt.Sprint("later", i)))
		}
		running = append(running, wantSize(t, later[0], maxBatch)) // a full batch does not wait
		wantSize(t, later[maxBatch], 0)
		for _, each := range running {
			b.advance(each, ended)
		}
		b.advance(wantSize(t, later[maxBatch], 5), ended)
		if len(b.locks) > 0 || b.awaited != 0 {
			t.Errorf("%d locks and %d calls are left", len(b.locks), b.awaited)
		}
	})
}

func TestCallsWaitForCompanyOnlyAfterALargeBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := batcher{recentSize: 2 * fewCalls}
		first := addCall(t.Context(), &b, "first")
		addCall(t.Context(), &b, "second")
		wantSize(t, first, 0)
		<-time.After(2 * fewCalls * gatherTime)
		b.advance(wantSize(t, first, 2), ended)
		b.advance(wantSize(t, addCall(t.Context(), &b, "alone"), 1), ended)
	})
}

func TestSlowTransactionKeepsOnlyItsOwnLocksBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b batcher
		stuck := wantSize(t, addCall(t.Context(), &b, "stuck"), 1)
		b.recentSize = maxBatch
		abandoned, cancel := context.WithCancel(t.Context())
		gone := addCall(abandoned, &b, "stuck")
		same := addCall(t.Context(), &b, "stuck")
		other := addCall(t.Context(), &b, "other")
		wantSize(t, other, 0)
		<-time.After(patience)
		b.advance(wantSize(t, other, 1), ended)
		wantSize(t, same, 0)
		cancel()
		b.advance(stuck, ended)
		b.advance(wantSize(t, same, 1), ended)
		wantSize(t, gone, 0)
	})
}

// A grant that a batch has only read may be missing on the standbys, so its caller must ask again.
// A refusal that was decided before a request began may be out of date for that request.
func TestDuplicatesShareOnlyALaterRefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var e engine
		replies := make(chan answer)
		attempts := make(chan int)
		for range 10 {
			go func() {
				a, _ := e.askOnce(t.Context(), question{}, func() (answer, error) { return <-replies, nil })
				attempts <- a.Attempt
			}()
			synctest.Wait()
		}
		for _, step := range []struct {
			reply   answer
			callers int
		}{
			{answer{State: "used", Attempt: 1}, 1},
			{answer{State: "held", Attempt: 2}, 1},
			{answer{State: "used", Attempt: 3}, 8},
		} {
			replies <- step.reply
			for range step.callers {
				if got := <-attempts; got != step.reply.Attempt {
					t.Fatalf("a caller got reply %d, want %d", got, step.reply.Attempt)
				}
			}
		}
	})
}
