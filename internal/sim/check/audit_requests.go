package check

import (
	"bytes"

	"holdfast/internal/sim/spec"
	"holdfast/internal/state/core"
)

// A laneModel is the last request of a lane, with its outcome.
type laneModel struct {
	n      uint64
	asked  core.Acquire
	status core.Status
	number uint64 // of the grant, if any
}

// acquire checks that an acquire's result agrees with those of its earlier copies.
func (a *audit) acquire(c core.Acquire, r core.Result) {
	x := a.sessions[c.Session]
	if x == nil {
		if r.Status != core.Refused {
			a.ck.Violate(spec.OneRequest, "an acquire of session %d, which has ended, has the result %d", a.ck.SessionNumber(c.Session), r.Status)
		}
		return
	}
	old, at := x.lanes[c.Request.Lane], requestID{c.Session, c.Request}
	switch {
	case old != nil && c.Request.N < old.n:
		a.ck.Reach(spec.SettledCopy)
		if r.Status != core.Settled {
			a.ck.Violate(spec.OneRequest, "request %v of session %d is an old one, and has the result %d", c.Request, a.ck.SessionNumber(c.Session), r.Status)
		}
	case old != nil && c.Request.N > old.n && old.status == core.Waiting &&
		// A notice does not say which command of the entry caused it.
		(isLaneBusy(r) || !a.entry.settled[requestID{c.Session, core.Request{Lane: c.Request.Lane, N: old.n}}]):
		if !isLaneBusy(r) {
			a.ck.Violate(spec.OneRequest, "request %v of session %d has the result %d while request %d of its lane waits", c.Request, a.ck.SessionNumber(c.Session), r.Status, old.n)
		}
	case old != nil && c.Request.N == old.n && !sameAcquire(old.asked, c):
		a.ck.Reach(spec.FalseRetry)
		cancelled := r.Status == core.Cancelled && (old.status == core.Cancelled || old.status == core.Waiting)
		if r.Status != core.Refused && !cancelled {
			a.ck.Violate(spec.OneRequest, "request %v of session %d reuses the ID of another request, but has the result %d", c.Request, a.ck.SessionNumber(c.Session), r.Status)
		}
	case old != nil && c.Request.N == old.n:
		a.retry(at, old, r)
	default:
		old = &laneModel{n: c.Request.N, asked: c, status: r.Status}
		x.lanes[c.Request.Lane] = old
		if c.OnceFor != "" {
			a.asked[at] = c
		}
		delete(a.limits, at) // a restore can bring an ID back
		if c.Limit > 1 {
			a.limits[at] = int(c.Limit)
		}
		switch r.Status {
		case core.Waiting:
			a.entry.joined = append(a.entry.joined, at)
		case core.Granted:
			old.number = r.Grant.Number
			a.entry.requester[old.number], a.entry.direct[old.number] = at, true
		}
	}
}

// isLaneBusy reports whether a new request was refused because its lane's last request still waits.
// Unlike other refusals, that one leaves the lane unchanged. Simulated clients send no acquire that
// is malformed in another way.
func isLaneBusy(r core.Result) bool {
	return r.Refusal != nil && r.Refusal.Reason == core.Malformed
}

// sameAcquire reports whether two acquires with one ID have the same arguments. An ID that was
// cancelled before its request arrived matches any.
func sameAcquire(a, b core.Acquire) bool {
	published := bytes.Equal(a.Value, b.Value) && (a.Value == nil) == (b.Value == nil)
	return a.Lock == "" || a.Lock == b.Lock && a.Shared == b.Shared && a.Limit == b.Limit && a.LockDelay == b.LockDelay && published &&
		a.OncePer == b.OncePer && a.RetryFailed == b.RetryFailed && a.MaxHold == b.MaxHold && a.OnceFor == b.OnceFor && a.Remember == b.Remember
}

// retry checks the result of another copy of a request.
func (a *audit) retry(at requestID, old *laneModel, r core.Result) {
	switch old.status {
	case core.Waiting: // an earlier command of this entry may have settled it
		old.status = r.Status
		if r.Status == core.Granted {
			old.number = r.Grant.Number
			a.entry.requester[old.number] = at
		}
		return
	case core.Cancelled:
		if r.Status == core.Refused && a.entry.cancels[at] && a.entry.settled[at] {
			old.status = core.Refused // by a command of this entry, before the cancel came
			return
		}
		a.ck.Reach(spec.CopyAfterCancel)
	case core.Granted:
		a.ck.Reach(spec.RetryReplayed)
	}
	if r.Status != old.status || r.Status == core.Granted && r.Grant.Number != old.number {
		a.ck.Violate(spec.OneRequest, "request %v of session %d had the outcome %d (grant %d), and a copy has %d", at.request, a.ck.SessionNumber(at.session), old.status, old.number, r.Status)
	}
}

// cancel checks that a cancelled request stays cancelled.
func (a *audit) cancel(c core.Cancel, r core.Result) {
	x := a.sessions[c.Session]
	if x == nil {
		return
	}
	old := x.lanes[c.Request.Lane]
	switch {
	case old != nil && c.Request.N < old.n:
		if r.Status != core.Settled {
			a.ck.Violate(spec.OneRequest, "a cancel of the old request %v of session %d has the result %d", c.Request, a.ck.SessionNumber(c.Session), r.Status)
		}
		return
	case r.Status != core.Cancelled:
		return
	case old == nil || c.Request.N > old.n:
		a.ck.Reach(spec.CancelFirst)
	case old.status == core.Granted:
		a.entry.dropped[old.number] = true
	case old.status == core.Refused:
		return // it stays refused
	case old.status == core.Waiting: // it may have been granted or refused in this entry
		a.entry.cancels[requestID{c.Session, c.Request}] = true
	}
	was := core.Acquire{}
	if old != nil && c.Request.N == old.n {
		was = old.asked
	}
	x.lanes[c.Request.Lane] = &laneModel{n: c.Request.N, asked: was, status: core.Cancelled}
}

// notice checks the outcome of a request that waited.
func (a *audit) notice(n core.Notice) {
	at := requestID{n.Session, n.Request}
	if n.Result.Status != core.Granted {
		a.entry.left = append(a.entry.left, n)
	} else {
		a.entry.requester[n.Result.Grant.Number] = at
		a.entry.granted[n.Session] = true
		if a.entry.cancels[at] {
			a.ck.Reach(spec.GrantedAndCancelled)
			a.entry.dropped[n.Result.Grant.Number] = true
		}
	}
	x := a.sessions[n.Session]
	if x == nil || a.entry.ended[n.Session] { // a late duplicate may have reopened the session
		return
	}
	old := x.lanes[n.Request.Lane]
	switch {
	case old == nil || old.n < n.Request.N:
		a.ck.Violate(spec.OneRequest, "a notice for the unknown request %v of session %d", n.Request, a.ck.SessionNumber(n.Session))
	case old.n > n.Request.N: // the lane moved on in this entry
	case old.status == core.Waiting:
		old.status = n.Result.Status
		if n.Result.Status == core.Granted {
			old.number = n.Result.Grant.Number
		}
	case old.status == core.Cancelled && a.entry.cancels[at]:
		if n.Result.Status == core.Refused {
			old.status = core.Refused // before the cancel came
		}
	case old.status != n.Result.Status || n.Result.Status == core.Granted && old.number != n.Result.Grant.Number:
		a.ck.Violate(spec.OneRequest, "request %v of session %d had the outcome %d (grant %d), and then %d", n.Request, a.ck.SessionNumber(n.Session), old.status, old.number, n.Result.Status)
	}
}
