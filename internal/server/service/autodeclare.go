package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"holdfast/internal/base/calendar"
	"holdfast/internal/driver"
	"holdfast/internal/state/core"
	"holdfast/internal/state/policy"
)

// This file has what the lock right allows: to make, replace and retire an automatic declaration.
// The leader decides before it proposes an ordinary command, so members of every release
// apply it alike.

// needsOperator says why the lock right is not enough to change a job.
type needsOperator string

// Error implements error.
func (e needsOperator) Error() string { return string(e) }

const (
	errOperatorsDeclaration needsOperator = "its declaration is an operator's"
	errNotDeclared          needsOperator = "it is not declared"
	errRetired              needsOperator = "it is retired"
	errNotHolder            needsOperator = "the caller does not hold its lock for a run with this schedule"
)

// explain adds the reason, if there is one, to the denial of an operator's call.
func (e needsOperator) explain(lock string, err error) error {
	if e == "" || driver.KindOf(err) != driver.Denied {
		return err
	}
	return Deny(driver.LacksRight, "permission denied: changing job %s needs an operator with the operate right, because %s", quote(lock), e)
}

// isAutomatic reports whether a request has the settings with which a run declares its job.
func isAutomatic(r JobRequest) bool { return r.AutomaticGrace && r.Failures == "" }

// hasOnlyLockRight reports whether the caller may take a lock, but is not its operator.
func (c *Call) hasOnlyLockRight(ctx context.Context, lock string) bool {
	_, err := c.operator(ctx, lock)
	return err != nil && c.identity().Can(policy.Lock, lock)
}

// automaticOwner returns the owner of the caller's declarations. Without a policy the callers have
// no IDs, and that of [policy.Nobody] tells their declarations from those of operators.
func (c *Call) automaticOwner() policy.ID { return cmp.Or(c.identity().ID, policy.Nobody.ID) }

// declareAutomatically is [Call.EnsureJob] with the lock right.
func (c *Call) declareAutomatically(ctx context.Context, r JobRequest) (Declaration, error) {
	cmd, _, err := r.Command(time.Now())
	if err := cmp.Or(require(err == nil, "%v", err), checkText("by", r.By)); err != nil {
		return Declaration{}, err
	}
	cmd.Owner, cmd.IfNew, cmd.Restart = c.automaticOwner(), true, true
	unlock, err := c.s.jobs.lock(ctx, r.Lock)
	if err != nil {
		return Declaration{}, err
	}
	defer unlock()
	// Counting before the read includes every declaration that the state may lack.
	declaring := &c.s.jobs.owner(cmd.Owner).declaring
	pending := declaring.Add(1)
	defer declaring.Add(-1)
	before, err := c.s.declaration(ctx, r.Lock)
	if err != nil || !before.isNew() {
		return before, err
	}
	if limit := cmp.Or(declarationLimit(before.state, c.identity(), pending), c.storageLimit(before, cmd, pending)); limit != "" {
		return c.skipDeclaration(before, limit)
	}
	d, err := c.commitAutomatic(ctx, r.By, cmd)
	if isFull(err) {
		return c.skipDeclaration(before, err.Error())
	}
	return d, err
}

// followSchedule is [Call.SetJob] with the lock right.
func (c *Call) followSchedule(ctx context.Context, r JobRequest) (Declaration, error) {
	cmd, upcoming, err := r.Command(time.Now())
	if err := cmp.Or(require(err == nil, "%v", err), checkText("by", r.By), noEffect(c.pace(ctx))); err != nil {
		return Declaration{}, err
	}
	unlock, err := c.s.jobs.lock(ctx, r.Lock)
	if err != nil {
		return Declaration{}, err
	}
	defer unlock()
	d, err := c.s.declaration(ctx, r.Lock)
	if err == nil {
		err = checkReplacement(d, c.identity(), cmd)
	}
	if err != nil {
		return Declaration{}, err
	}
	if d.Job.Schedule != cmd.Schedule { // otherwise this is a retry
		cmd.Owner, cmd.Restart = c.automaticOwner(), d.Job.Restarts(cmd.Schedule)
		// A skipped replacement would leave a declaration that looks like an operator's from then on.
		// So near its quota, the identity is not charged for it.
		if c.storageLimit(d, cmd, 1) != "" {
			cmd.Owner = policy.Nobody.ID
		}
		d, err = c.commitAutomatic(ctx, r.By, cmd)
	}
	d.Occurrences = upcoming
	return d, err
}

// checkReplacement returns why an identity with the lock right may not replace a job's declaration.
func checkReplacement(d Declaration, who *policy.Identity, cmd core.DeclareJob) error {
	// A scheduler's start needs no run, because any run can undo its declaration.
	if err := checkAutomaticSettings(d); err != nil || cmd.Provisional {
		return err
	}
	s := cmd.Schedule
	l, _ := d.state.Lock(d.Job.Lock, 0)
	if !d.Job.Running {
		return errNotHolder
	}
	// A run holds its lock alone. The call names no session, so without a policy any caller passes
	// for the holder, but can only declare the holder's own schedule.
	holder, running, earlier := l.Holders[0], l.Runs[0], l.Runs[1:]
	owner, _ := d.state.SessionOwner(holder.Session)
	switch {
	case holder.Revoked || !who.Controls(owner) || !isSchedule(s, running.Schedule):
		return errNotHolder
	case s != d.Job.Schedule && !d.Job.Provisional && !isSchedule(d.Job.Schedule, newestSchedule(earlier)):
		return errOperatorsDeclaration
	}
	return nil
}

// checkAutomaticSettings returns an error unless a run could have made the job's declaration.
func checkAutomaticSettings(d Declaration) error {
	switch s := d.Job.Schedule; {
	case d.Job.Retired:
		return errRetired
	case !d.Job.Declared():
		return errNotDeclared
	case s.Cron == "" || s.Grace != 0 || d.Job.FailureRule != core.FailuresByRun:
		return errOperatorsDeclaration
	}
	return nil
}

// newestSchedule returns the first schedule of runs, or "" if none has one.
func newestSchedule(runs []*core.Run) string {
	for _, r := range runs {
		if r.Schedule != "" {
			return r.Schedule
		}
	}
	return ""
}

// isSchedule reports whether a run's schedule is s, however it is spelled.
func isSchedule(s core.Schedule, ofRun string) bool {
	c, err := calendar.Parse(s.Cron, s.TimeZone)
	return err == nil && c.Is(ofRun, "", time.Now())
}

// commitAutomatic proposes a declaration. It has an audit record unless the caller has made many.
func (c *Call) commitAutomatic(ctx context.Context, by string, cmd core.DeclareJob) (d Declaration, err error) {
	op := c.lockerOperation("set-job", cmd.Lock, by)
	op.on += describeSchedule(cmd.Schedule)
	if c.s.jobs.owner(c.automaticOwner()).takeDeclarationRecord(time.Now()) {
		_, err = c.s.doAudited(untilAnswered(ctx), op, cmd)
	} else {
		_, err = c.s.do(untilAnswered(ctx), cmd)
	}
	if isFull(err) {
		return d, err // every run would repeat the log record
	}
	c.s.finish(ctx, op, err)
	if err != nil {
		return d, err
	}
	if d, err = c.s.declaration(ctx, cmd.Lock); err != nil {
		return d, unknownEffect(err)
	}
	return d, nil
}

// retireAutomatic is [Call.RetireJob] with the lock right.
func (c *Call) retireAutomatic(ctx context.Context, lock, by string) error {
	if err := cmp.Or(checkLock(lock), checkText("by", by), noEffect(c.pace(ctx))); err != nil {
		return err
	}
	unlock, err := c.s.jobs.lock(ctx, lock)
	if err != nil {
		return err
	}
	defer unlock()
	d, err := c.s.declaration(ctx, lock)
	if err != nil || d.Job.Retired {
		return err
	}
	if err := checkRetirement(d, c.automaticOwner()); err != nil {
		return err
	}
	if !c.s.jobs.owner(c.automaticOwner()).takeRetirement(time.Now()) {
		return Refuse(driver.Limit, "the lock right allows retiring %d jobs, and then one an hour: try again later, or ask an operator", retirementBurst)
	}
	op := c.lockerOperation("retire-job", lock, by)
	_, err = c.s.doAudited(untilAnswered(ctx), op, core.RetireJob{Lock: lock})
	c.s.finish(ctx, op, err)
	return err
}

// checkRetirement returns why a caller with the lock right may not retire a job.
func checkRetirement(d Declaration, caller policy.ID) error {
	if _, exists := d.state.Job(d.Job.Lock); !exists {
		return Refuse(driver.NotFound, "no job %s: it has no schedule and no runs", quote(d.Job.Lock))
	}
	if err := checkAutomaticSettings(d); err != nil || d.Job.Provisional {
		return err
	}
	// The owner decides for a job that has never started, or whose runs are forgotten.
	l, _ := d.state.Lock(d.Job.Lock, 0)
	if d.Job.Owner != caller && d.Job.Owner != policy.Nobody.ID && !isSchedule(d.Job.Schedule, newestSchedule(l.Runs)) {
		return errOperatorsDeclaration
	}
	return nil
}

// lockerOperation describes a change by a caller that is no operator. Only a command that is
// proposed with it leaves an audit record, so that refusals cannot fill the audit.
func (c *Call) lockerOperation(call, lock, by string) *operation {
	op := jobOperation(call, lock, by)
	c.attribute(op, false)
	op.peer, op.recorded = c.caller.Addr, true
	switch a := c.access(); {
	case a != withoutPolicy:
		op.credential = fmt.Sprintf("identity %s (%s)", a.Identity.Name, a.Credential)
	case len(c.caller.CertNames) > 0:
		op.credential = "certificate " + c.caller.CertNames[0]
	}
	return op
}

// asNeedsOperator returns the reason in err, or "".
func asNeedsOperator(err error) needsOperator {
	reason, _ := errors.AsType[needsOperator](err)
	return reason
}
