package locker

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"holdfast/internal/client/waiting"
	"holdfast/internal/driver"
)

// An effort is a call that may need several requests: one with gates, a key or a limited wait. It
// classifies their errors, and carries out the decisions of package waiting.
type effort struct {
	armer
	req Request

	// expired is the error of the request with which the wait has ended. The next one is the last try.
	expired error
	job     *job        // nil without a key
	due     *occurrence // nil without a schedule
}

// begin makes req the request, with a wait of its own.
func (e *effort) begin(ctx context.Context, c *Client, req Request) {
	e.req, e.expired = req, nil
	e.armer = c.newArmer(ctx, &req, e.job != nil)
}

// run returns a held lock whose gates are armed. While a gate cannot be armed, it gives the lock
// back and asks again, so that a host that can arm gets its turn.
func (e *effort) run(ctx context.Context) (*Handle, error) {
	for {
		if err := e.followPlan(ctx); err != nil {
			return nil, err
		}
		var event waiting.Event
		h, err := e.ask(ctx)
		if err != nil {
			event = e.afterRefusal(ctx, err)
		} else if err = e.use(ctx, h); err != nil {
			event = e.afterGrant(ctx, h, err)
		} else {
			return h, nil
		}
		e.expired = nil
		switch step := e.wait.Next(event); step.Action {
		case waiting.End:
			return nil, e.explain(ctx, err, step.BlamesGate)
		case waiting.TryLast:
			e.expired = err
		case waiting.AwaitOutcome:
			e.awaitRun(driver.RunOf(err))
		case waiting.AskAgain:
			e.pause(ctx, step.Pause)
			if ctx.Err() != nil && h == nil {
				kind, cause := interrupted(ctx, err) // the next request would not say what was in the way
				return nil, e.explain(ctx, Wrap(e.op, e.req.Lock, kind, cause), e.setback != nil)
			}
		}
	}
}

// use arms the gates of a grant, and starts its work. After an error the grant is released.
func (e *effort) use(ctx context.Context, h *Handle) error {
	if e.job != nil && e.job.awaited != nil {
		h.releaseUnused(ctx)
		return errVanished
	}
	if e.due != nil && !e.due.start.Accept(ctx) {
		h.releaseUnused(ctx)
		return errOtherKey
	}
	if err := e.armOrRelease(ctx, h, e.req.Gates); err != nil {
		return err
	}
	return h.start(ctx, &e.req)
}

// afterRefusal classifies the error of a request that was not granted.
func (e *effort) afterRefusal(ctx context.Context, err error) waiting.Event {
	event := refusal(ctx, err)
	switch {
	case event.Kind == waiting.Interrupted || driver.RunOf(err) != nil:
	case e.due != nil && event.Kind != waiting.NoRoom && errors.Is(err, ErrLimit) && e.due.start.ShortenTTL(ctx):
		event.Kind = waiting.PlanChanged
	case e.expired == nil && e.wait.IsOver(event.At):
		event.Kind = waiting.Expired
	case errors.Is(err, ErrOverloaded) && !e.wait.IsBounded():
		event.Kind = waiting.Outage // a job without a wait must not be lost to a brief overload
	}
	return event
}

// refusal classifies an error as far as that needs no knowledge of its call.
func refusal(ctx context.Context, err error) waiting.Event {
	event := waiting.Event{At: time.Now(), Jitter: rand.Float64()}
	switch run := driver.RunOf(err); {
	case ctx.Err() != nil:
		event.Kind = waiting.Interrupted
	case isBusy(err):
		event.Kind = waiting.Busy
	case run != nil:
		event.Kind, event.Grant = waiting.KindOfRun(run), run.Grant
	case errors.Is(err, ErrClosed):
		event.Kind = waiting.Closed
	case errors.Is(err, ErrSessionLost):
		event.Kind = waiting.SessionLost
	case errors.Is(err, ErrLost):
		event.Kind = waiting.Revoked
	case errors.Is(err, ErrUnavailable):
		event.Kind = waiting.Outage
	case driver.LacksRoom(err), errors.Is(err, ErrOverloaded):
		event.Kind = waiting.NoRoom
	}
	return event
}

// afterGrant classifies the error of a grant whose work has not started.
func (e *effort) afterGrant(ctx context.Context, h *Handle, err error) waiting.Event {
	// After a pause of the process, a gate may run out of time before the loss interrupts it.
	hasLostSession := errors.Is(err, ErrSessionLost) || errors.Is(h.Loss(), ErrSessionLost)
	switch {
	case errors.Is(err, errVanished):
	case errors.Is(err, errOtherKey):
		return waiting.Event{Kind: waiting.PlanChanged}
	case e.givesBack:
		return e.setback.event(waiting.GaveBack)
	case hasLostSession && ctx.Err() == nil && !e.c.isClosed():
		e.setback = &setback{grant: h, cause: cmp.Or(h.Loss(), ErrSessionLost)}
		return e.setback.event(waiting.GrantExpired)
	}
	return waiting.Event{Kind: waiting.Final}
}
