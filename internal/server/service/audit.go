package service

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"holdfast/internal/base/sleep"
	"holdfast/internal/driver"
	"holdfast/internal/state/core"
	"holdfast/internal/state/nodeloop"
	"holdfast/internal/state/policy"
)

const (
	// recordTimeout bounds the wait for an audit record to be committed.
	recordTimeout = 5 * time.Second
	recordRetry   = 20 * time.Millisecond
)

// operation is an operator call that is being audited.
type operation struct {
	call, by, on     string // as in core.AuditCall
	lock             string // the only lock that it affects, if any
	credential, peer string
	attrs            []any             // for the member's own log
	begun            bool              // a "begun" record is committed
	recorded         bool              // no final record is needed
	success          core.AuditOutcome // the outcome if the call returns no error; 0 means done
}

// record returns the audit command. Outcome 0 takes that of the preceding command.
func (op *operation) record(outcome core.AuditOutcome, kind string, count uint32) core.Audit {
	return core.Audit{AuditCall: core.AuditCall{
		Call: op.call, By: sanitize(op.by), Credential: sanitize(op.credential), Peer: sanitize(op.peer), On: sanitize(op.on),
		Outcome: outcome, Kind: kind, Count: count, Told: time.Now().UTC().Format(time.RFC3339),
	}}
}

// operate runs do if the caller is an operator, and audits the call in any case.
// do must not act without a record: it uses doAudited, or calls begin first.
func (c *Call) operate(ctx context.Context, op *operation, do func() error) error {
	s := c.s
	c.local, op.peer = true, c.caller.Addr
	err := checkText("by", op.by)
	if err != nil {
		op.by = ""
	}
	var denied error
	op.credential, denied = c.operator(ctx, op.lock)
	c.attribute(op, denied == nil)
	if denied != nil {
		s.logAudit(op, core.AuditDenied, denied)
		if record, due := s.denials.add(op.record(core.AuditDenied, driver.Denied.String(), 1), time.Now()); due {
			_ = s.commitAudit(ctx, record, false) // it is logged and counted
		}
		return denied
	}
	if err == nil {
		err = do()
	}
	s.finish(ctx, op, err)
	return err
}

// attribute replaces the name that the caller gave, op.by, by what is known of the caller. The
// given name is believed only from an operator on this machine, who could also edit the data.
func (c *Call) attribute(op *operation, isOperator bool) {
	given, a := op.by, c.access()
	op.by = sanitize(c.s.cfg.Auth.Name(c.caller, a.Subject))
	switch {
	case op.by != "":
	case a.Identity.Name == policy.Anonymous:
		op.by = policy.Anonymous
	case isOperator && given != "":
		op.by = given
	case isOperator:
		op.by = cmp.Or(c.s.cfg.Auth.LocalUser(c.caller), "operator at "+c.caller.Addr)
	default:
		op.by = cmp.Or(c.s.cfg.Auth.LocalUser(c.caller), "client at "+c.caller.Host())
	}
	if given != "" && given != op.by {
		op.attrs = append(op.attrs, "given_name", given)
	}
}

// doAudited proposes a command and its record in one log entry.
func (s *Service) doAudited(ctx context.Context, op *operation, cmd core.Command) (core.Result, error) {
	op.recorded = true
	res, err := s.node.DoAudited(ctx, cmd, op.record(0, "", 1))
	if res.Unchanged {
		s.markUnchanged(op)
	}
	return res, s.resultError(res, err)
}

// markUnchanged notes that a call had nothing to do. An older cluster version has no such outcome.
func (s *Service) markUnchanged(op *operation) {
	if s.node.Status().Version >= core.RenewalVersion {
		op.success = core.AuditUnchanged
	}
}

// begin commits a record that the call is about to act, which survives a crash.
func (s *Service) begin(ctx context.Context, op *operation) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordTimeout)
	defer cancel()
	if err := s.RecordAudit(ctx, op.record(core.AuditBegun, "", 1)); err != nil {
		return noEffect(err)
	}
	if op.begun = true; s.cfg.AuditBegun != nil {
		s.cfg.AuditBegun(op.call)
	}
	return nil
}

// finish records the outcome of an authorized call.
func (s *Service) finish(ctx context.Context, op *operation, err error) {
	outcome, kind := cmp.Or(op.success, core.AuditDone), ""
	if err != nil {
		e := Classify(err)
		if outcome, kind = core.AuditRefused, e.Kind.String(); e.Outcome == driver.Unknown {
			outcome = core.AuditUnknown
		} else if !op.begun && (e.Kind == driver.Unavailable || e.Kind == driver.Overloaded || e.Kind == driver.Invalid) {
			op.recorded = true // nothing happened, so the member's own log is enough
		}
	}
	if s.logAudit(op, outcome, err); op.recorded {
		return
	}
	if err := s.commitAudit(ctx, op.record(outcome, kind, 1), op.begun); err != nil {
		s.metrics.lostRecords.Inc()
		s.log.Error("audit record was not replicated; this log line is the only record of the call",
			"call", op.call, "by", op.by, "on", op.on, "outcome", OutcomeNames[outcome], "error", err)
	}
}

func (s *Service) logAudit(op *operation, outcome core.AuditOutcome, err error) {
	level := slog.LevelInfo
	attrs := append([]any{"call", op.call, "by", op.by, "on", op.on, "credential", op.credential, "peer", op.peer, "outcome", OutcomeNames[outcome]}, op.attrs...)
	if err != nil {
		if leaderOf(err) == 0 { // a redirect is routine
			level = slog.LevelWarn
		}
		e := Classify(err)
		attrs = append(attrs, "kind", e.Kind.String(), "error", e.Error())
	}
	s.log.Log(context.Background(), level, "audit", attrs...)
	s.metrics.audits.WithLabelValues(op.call, OutcomeNames[outcome]).Inc()
}

// RecordAudit commits a record if this member leads. Adapters may offer it to
// peers only. A cluster whose version has no audit records ignores it.
func (s *Service) RecordAudit(ctx context.Context, record core.Audit) error {
	if _, err := s.do(ctx, record); !errors.Is(err, nodeloop.ErrTooNew) {
		return err
	}
	return nil
}

// commitAudit commits a record here or at the leader. With retry it waits out an
// election, which the audited call itself may have caused.
func (s *Service) commitAudit(ctx context.Context, record core.Audit, retry bool) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordTimeout)
	defer cancel()
	for {
		err := s.RecordAudit(ctx, record)
		if leader := leaderOf(err); leader != 0 {
			if s.cfg.Peers == nil {
				return err
			}
			err = s.cfg.Peers.RecordAudit(ctx, leader, record)
		}
		if e := Classify(err); !retry || e.Kind != driver.Unavailable || e.Outcome != driver.No || errors.Is(err, nodeloop.ErrStopped) || errors.Is(err, nodeloop.ErrPoisoned) {
			return err
		}
		if !sleep.For(ctx, recordRetry) {
			return err
		}
	}
}
