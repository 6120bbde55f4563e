package mux

import (
	"time"

	"holdfast/internal/driver"
	"holdfast/internal/wire"
	"holdfast/internal/wire/holdfastv1"
)

// encodeTerms sets the options in a request. Durations are rounded up to the wire's milliseconds.
func encodeTerms(m *holdfastv1.AcquireRequest, t *driver.Terms) {
	m.Shared, m.Limit, m.Value, m.RetryFailed = t.Shared, t.Limit, t.Value, t.RetryFailed
	m.AwaitsLimit = t.AwaitsLimit
	m.LockDelayMs = wire.MillisUp(t.LockDelay)
	m.OncePerMs = wire.MillisUp(t.OncePer)
	m.MaxHoldMs = wire.MillisUp(t.MaxHold)
	if r := t.Run; r != nil {
		m.OnceFor, m.RetryFailed, m.RememberMs = &r.Key, r.RetryFailed, wire.MillisUp(r.Remember)
		m.AwaitOutcome, m.Schedule = r.AwaitOutcome, r.Schedule
	}
}

// ParseTime returns the zero time for an absent one.
func ParseTime(text string) time.Time {
	t, _ := time.Parse(time.RFC3339, text)
	return t
}

// DecodeRun returns nil if m is nil.
func DecodeRun(m *holdfastv1.Run) *driver.Run {
	if m == nil {
		return nil
	}
	var exit *driver.Exit
	if m.ExitCode != nil {
		exit = &driver.Exit{Code: int(m.GetExitCode()), Signal: m.GetSignal()}
	}
	return &driver.Run{
		Key: m.GetKey(), Outcome: m.GetOutcome(), Attempts: int(m.GetAttempts()), Grant: m.GetGrant(),
		SessionID: m.GetSessionId(), Label: m.GetLabel(), Host: m.GetHost(), Started: ParseTime(m.GetStarted()), Ended: ParseTime(m.GetEnded()),
		StartedAgo: wire.FromMillis(m.GetStartedAgoMs()), EndedAgo: wire.FromMillis(m.GetEndedAgoMs()),
		ForgetIn: wire.FromMillis(m.GetForgetInMs()), Exit: exit, Cause: m.GetCause(), Reason: m.GetReason(), Previous: DecodeRun(m.GetPrevious()),
		Schedule: m.GetSchedule(),
	}
}
