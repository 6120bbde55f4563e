package service

import (
	"holdfast/internal/driver"
	"holdfast/internal/state/core"
)

// ReasonKinds maps the refusals of package core to error kinds.
var ReasonKinds = map[core.Reason]driver.Kind{
	core.Busy:          driver.Busy,
	core.HeldByYou:     driver.HeldByYou,
	core.Closed:        driver.Closed,
	core.SessionLost:   driver.SessionLost,
	core.LimitMismatch: driver.Limit,
	core.TooMany:       driver.Limit,
	core.NotHeld:       driver.NotHeld,
	core.NoSuchGrant:   driver.Invalid,
	core.NotFound:      driver.NotFound,
	core.Conflict:      driver.Conflict,
	core.Stale:         driver.Stale,
	core.InUse:         driver.Busy,
	core.CounterFull:   driver.Limit,
	core.Malformed:     driver.Invalid,
	core.TooNew:        driver.Unsupported,
	core.Denied:        driver.Denied,
}

// CauseNames are the names of causes in responses and metrics.
var CauseNames = map[core.Cause]string{
	core.CauseReleased: "released", core.CauseExpired: "expired", core.CauseEnded: "ended",
	core.CauseOperator: "operator", core.CauseMaxHold: "max-hold", core.CauseCancelled: "cancelled",
	core.CauseClosed: "closed", core.CauseLockDelay: "lock-delay", core.CauseOncePer: "once-per",
	core.CauseDeleted: "deleted", core.CauseEpoch: "epoch",
}

// EventNames are the names of event kinds in responses and metrics.
var EventNames = map[core.EventKind]string{
	core.EventOpened: "opened", core.EventEnded: "ended", core.EventQueued: "queued",
	core.EventLeft: "left", core.EventGranted: "granted", core.EventReleased: "released",
	core.EventRevoked: "revoked", core.EventClosed: "closed", core.EventReopened: "reopened",
	core.EventPut: "put", core.EventDeleted: "deleted", core.EventEpoch: "epoch", core.EventVersion: "version", core.EventAudit: "audit", core.EventRefused: "refused",
	core.EventForgotten: "forgotten",
}

// OutcomeNames are the names of audit outcomes in responses, logs and metrics.
var OutcomeNames = map[core.AuditOutcome]string{
	core.AuditDone: "done", core.AuditRefused: "refused", core.AuditUnknown: "unknown",
	core.AuditDenied: "denied", core.AuditBegun: "begun", core.AuditUnchanged: "unchanged",
}
