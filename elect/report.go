package elect

import (
	"context"
	"errors"

	"holdfast"
)

const cannotArm = "a candidate cannot arm its gate, and keeps trying"

// report logs what became of a try, and records a failure for [Elector.Standing].
func (e *Elector) report(ctx context.Context, end ending) {
	log := e.o.Logger
	switch {
	case end.worked:
		if end.told == nil {
			// The function's context ends a moment after ctx, which may also have stopped its input.
			end.told = context.Cause(ctx)
		}
		e.reportTerm(end)
	case ctx.Err() != nil, errors.Is(end.err, holdfast.ErrLockerClosed):
	case end.passed:
		log.Info("yielded to a preferred candidate")
	case errors.Is(end.err, holdfast.ErrArm):
		e.recordFailure(end.err, false)
		log.Warn(cannotArm, "error", end.err)
	default:
		e.recordFailure(end.err, false)
		log.Warn("lock not granted", "error", end.err)
	}
}

// reportTerm is report for a try in which the function was called. The command holdfast elect
// recognizes these records by their attribute "after", because it prints its own.
func (e *Elector) reportTerm(end ending) {
	log := e.o.Logger
	lost, _ := errors.AsType[*holdfast.Lost](end.told)
	switch {
	case end.told == nil && end.err == nil:
		log.Info("the function returned", "after", end.held)
	case end.told == nil:
		e.recordFailure(end.err, true)
		log.Warn("the function failed", "error", end.err, "after", end.held)
	case !errors.Is(end.told, holdfast.ErrLost) || e.closed(end.told):
		log.Info("no longer primary", "cause", end.told, "after", end.held)
	default:
		if lost == nil || lost.Cause != holdfast.CauseRevoked {
			e.recordFailure(end.told, true)
		}
		log.Warn("no longer primary", "cause", end.told, "after", end.held)
	}
}

// reportOutage reports an unreachable gate that the acquire retries, which it may do for as long
// as Run lasts.
func (e *Elector) reportOutage(err error, retried bool) {
	if retried {
		e.recordFailure(err, false)
		e.o.Logger.Warn(cannotArm, "error", err)
	}
}

func (e *Elector) recordFailure(err error, ofTerm bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.mu.lastError = err
	if ofTerm {
		e.mu.failedTerms++
	}
}
