package electcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"holdfast"
	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/diag"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/holder"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/supervise"
	"holdfast/cmd/internal/cli/tty"
	"holdfast/elect"
	"holdfast/internal/base/arming"
	"holdfast/internal/base/mysqlsetup"
	"holdfast/internal/driver"
)

// A campaign is this process's participation in an election.
type campaign struct {
	holder.Job
	flags  electFlags
	began  time.Time
	cancel context.CancelFunc // ends the campaign
	ran    bool               // the command has started before

	unarmedAt time.Time // when a gate has last failed

	mu       sync.Mutex
	elector  candidate      // nil until a server was found
	why      error          // why no server was found
	joined   bool           // has been primary or queued
	fatal    error          // a permanent error that ended the campaign
	signals  chan os.Signal // to the running command, or nil
	stopping bool           // this process was asked to exit
}

// A candidate is a fenced or an efficiency elector.
type candidate interface {
	Standing() elect.Standing
	Check() error
}

// run campaigns until a signal or the command's exit ends the process.
func (r *campaign) run(cmd *cobra.Command) error {
	ctx, cancel := context.WithCancel(cmd.Context())
	defer cancel()
	r.cancel = cancel
	if r.flags.forwardSIGHUP {
		supervise.CatchSIGHUP()
	}
	if r.flags.health != "" {
		if err := r.serveHealth(r.flags.health); err != nil {
			return err
		}
	}
	go r.dispatch(r.Host.Signals())
	closeGates, err := r.awaitGates(ctx, cmd)
	if err != nil {
		return r.result(err)
	}
	defer closeGates()
	supervise.ReapIfInit()
	outages := &remote.OutageReporter{W: r.Stderr}
	if err := r.dialUntilReachable(ctx, backend.Settings{Dial: outages.Dial}); err != nil {
		return r.result(err)
	}
	defer r.Conn.Close()
	defer outages.Stop()
	if err := r.CheckNested(ctx, "", false, false); err != nil {
		return err
	}
	if r.Conn.Fenced == nil {
		return r.campaignWithoutTokens(ctx)
	}
	return r.campaignFenced(ctx)
}

func (r *campaign) options() *elect.Options {
	log := diag.Handler{Printf: (&dedupPrinter{next: r.Stderr.Printf}).printf}
	o := &elect.Options{
		Rest: r.flags.rest, Tolerance: 2 * r.Job.Options.TTL, StopOnReturn: r.flags.stopOnSuccess, StopOnFailure: r.flags.stopOnFailure,
		Value: r.Value, Prefer: r.flags.prefer, Logger: slog.New(withoutTerms{engineLogHandler{log, r}}),
	}
	if server := r.Conn.Server; server != nil {
		o.Board, o.Logger = server.Board(), slog.New(withoutTerms{log})
	}
	return o
}

func (r *campaign) campaignWithoutTokens(ctx context.Context) error {
	elector, err := elect.NewEfficiencyElector(r.Conn.Efficiency, r.Name, r.options())
	if err != nil {
		return exit.WithCode(exit.Usage, exit.Explain(err))
	}
	r.setElector(elector)
	return r.result(elector.Run(ctx, func(ctx context.Context, h *holdfast.Hold) error { return r.runTerm(ctx, h) }))
}

func (r *campaign) campaignFenced(ctx context.Context) error {
	elector, err := elect.New(r.Conn.Fenced, r.Name, r.options())
	if err != nil {
		return exit.WithCode(exit.Usage, exit.Explain(err))
	}
	r.setElector(elector)
	return r.result(elector.Run(ctx, func(ctx context.Context, g *holdfast.Grant) error { return r.runTerm(ctx, g) }))
}

// setElector makes the elector visible to the health probes.
func (r *campaign) setElector(c candidate) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.elector = c
}

// hasJoined reports whether this candidate was ever primary or queued. It is called
// after each failed attempt.
func (r *campaign) hasJoined() bool {
	now, _ := r.status()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.joined = r.joined || now.Stands() || now.Offices > 0
	return r.joined
}

// abort ends the campaign with an error that retrying cannot fix.
func (r *campaign) abort(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.fatal = err
	r.cancel()
}

// result converts the elector's error to the program's.
func (r *campaign) result(err error) error {
	r.mu.Lock()
	stopping, fatal := r.stopping, r.fatal
	r.mu.Unlock()
	switch {
	case err == nil || stopping:
		return nil
	case fatal != nil:
		return fatal
	case errors.Is(err, holdfast.ErrInvalid), errors.Is(err, holdfast.ErrUnsupported):
		return exit.WithCode(exit.Usage, exit.Explain(err))
	}
	return err
}

const dialPause = time.Second

// dialUntilReachable retries without limit, because a candidate may boot before the
// service.
func (r *campaign) dialUntilReachable(ctx context.Context, s backend.Settings) error {
	once := dedupPrinter{next: r.Stderr.Printf}
	for {
		retry, err := r.Connect(ctx, s)
		if err == nil || ctx.Err() != nil || !retry && exit.Code(err) != exit.Unreachable {
			return err
		}
		once.printf("%s; trying again until one answers", r.ServiceOutage.Describe(exit.Explain(err)))
		r.setWhy(err)
		r.Host.Sleep(ctx, dialPause)
	}
}

// setWhy tells the health probes why the candidate has not joined the election yet.
func (r *campaign) setWhy(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.why = err
}

// status returns the candidate's state and the result of its health check.
func (r *campaign) status() (elect.Standing, error) {
	r.mu.Lock()
	elector, why := r.elector, r.why
	r.mu.Unlock()
	if elector == nil {
		out := time.Since(r.began)
		return elect.Standing{State: elect.Asking, For: out, Out: out, Why: why}, why
	}
	return elector.Standing(), elector.Check()
}

// dispatch forwards signals to the running command and notes stop signals.
func (r *campaign) dispatch(signals <-chan os.Signal) {
	for s := range signals {
		r.mu.Lock()
		command := r.signals
		if supervise.IsStopSignal(s) && (s != syscall.SIGHUP || !r.flags.forwardSIGHUP) {
			r.stopping = true
			if command == nil {
				r.cancel()
			}
		}
		r.mu.Unlock()
		switch {
		case command != nil:
			select {
			case command <- s:
			default: // the queue is full
			}
		case s == tty.Suspend:
			tty.StopSelf()
		}
	}
}

var errStopping = errors.New("shutting down")

// route directs signals to a command, or to none, and reports whether this process
// is to exit. interrupted passes on a Ctrl-C, which reaches only the command.
func (r *campaign) route(signals chan os.Signal, interrupted bool) (stopping bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.signals, r.stopping = signals, r.stopping || interrupted
	if r.stopping {
		r.cancel()
	}
	return r.stopping
}

// A term is the lease of one term as primary. Its context also ends on a handover.
type term struct {
	holder.Lock
	ctx context.Context
}

// Context implements lease.
func (t term) Context() context.Context { return t.ctx }

// armTerm arms the gates. Its error tells the elector how to go on.
func (r *campaign) armTerm(ctx context.Context, lock holder.Lock) error {
	if r.Host.Now().Sub(r.unarmedAt) > arming.DefaultWait {
		r.RestartGateWaits() // a failure before a long time in the queue says nothing about the gate now
	}
	rule := arming.Retry{Patience: holder.DefaultPatience(), Candidate: true}
	rule.Patience[arming.StoreDown] = arming.Forever
	err := r.Arm(ctx, lock, holder.ArmPolicy{
		Rule: rule, Consequence: holder.NotStarted, Refund: func(context.Context) bool { return true },
		ReportOutage: func(error) {}, // each one is printed below
	})
	if err == nil {
		return nil
	}
	if _, needsOperator := errors.AsType[*mysqlsetup.Refusal](err); needsOperator {
		r.abort(exit.WithCode(exit.Failure, err))
		return exit.WithCode(exit.Failure, exit.ErrSilent)
	}
	r.unarmedAt = r.Host.Now()
	_, givesBack := errors.AsType[*holder.GiveBackError](err)
	if givesBack && !holder.IsGateOutage(err) {
		return fmt.Errorf("%w: %w", holdfast.ErrLost, err) // the elector backs off, without --rest
	}
	r.Stderr.Printf("%v", err)
	if givesBack {
		return elect.ErrSteppedDown // this is no failure, and another candidate may still reach that database
	}
	r.RestartGateWaits()
	return cmp.Or(context.Cause(ctx), exit.WithCode(exit.Failure, exit.ErrSilent))
}

// runTerm runs the command for one term as primary.
func (r *campaign) runTerm(ctx context.Context, lock holder.Lock) error {
	if err := r.armTerm(ctx, lock); err != nil {
		return err
	}
	signals := make(chan os.Signal, 32)
	if r.route(signals, false) {
		return errStopping
	}
	r.Stderr.Printf("became primary in election %q, %s: starting %s", r.Name, holder.TokenText(lock), output.Printable(r.Argv[0]))
	end := r.Execute(lock, supervise.Command{Lease: term{lock, ctx}, Signals: signals, Service: true, Reloads: r.flags.forwardSIGHUP})
	r.NameSurvivors(end)
	r.ran = r.ran || end.Err == nil
	execErr, _ := errors.AsType[*supervise.ExecError](end.Err)
	switch {
	case r.route(nil, end.Interrupted):
		return errStopping
	case execErr != nil && !execErr.Transient && !r.ran:
		// A command that ran before may be in the middle of an upgrade, and is retried.
		r.abort(holder.StartError(end.Err))
		return end.Err
	case end.Err != nil && end.Lost == nil:
		r.Stderr.Printf("%s", exit.Message(end.Err))
		return exit.WithCode(exit.Code(holder.StartError(end.Err)), exit.ErrSilent)
	case end.Lost != nil:
		r.Stderr.Printf("the term in election %q has ended: %v", r.Name, end.Lost)
		r.Stderr.Printf("no longer primary; campaigning again")
		// The lease may have been renewed after all, but the command is gone.
		return fmt.Errorf("%w: %w", holdfast.ErrLost, end.Lost)
	case end.Code != 0 && r.CommandSucceeded && r.flags.stopOnSuccess:
		// A check of the fencing has failed the term. Another term would repeat finished work.
		r.abort(exit.WithCode(end.Code, exit.ErrSilent))
		return exit.WithCode(end.Code, exit.ErrSilent)
	case end.Code != 0:
		r.Stderr.Printf("the command ended with exit code %d", end.Code)
		return exit.WithCode(end.Code, exit.ErrSilent)
	}
	r.Stderr.Printf("the command ended with exit code 0")
	return nil
}

// A dedupPrinter drops a message that repeats the previous one.
type dedupPrinter struct {
	mu   sync.Mutex
	last string
	next func(format string, args ...any)
}

func (o *dedupPrinter) printf(format string, args ...any) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if text := fmt.Sprintf(format, args...); text != o.last {
		o.last = text
		o.next("%s", text)
	}
}

// engineLogHandler explains the elector's errors when another engine is unreachable or
// denies access.
type engineLogHandler struct {
	diag.Handler
	run *campaign
}

// Handle implements slog.Handler.
func (h engineLogHandler) Handle(ctx context.Context, r slog.Record) error {
	var failed error
	r.Attrs(func(a slog.Attr) bool {
		if err, ok := a.Value.Any().(error); ok {
			failed = err
		}
		return true
	})
	joined := h.run.hasJoined()
	switch driver.KindOf(failed) {
	case driver.Unavailable:
		h.Printf("%s; trying again until it is reachable", exit.Message(h.run.Service.Unreachable(failed)))
	case driver.Denied:
		err := h.run.Service.Unreachable(failed)
		if !joined {
			h.run.abort(err)
			return nil
		}
		h.Printf("%s; trying again", exit.Message(err))
	default:
		return h.Handler.Handle(ctx, r)
	}
	return nil
}

// WithAttrs changes nothing.
func (h engineLogHandler) WithAttrs([]slog.Attr) slog.Handler { return h }

// awaitGates is [holder.Job.OpenGates], which it repeats while an HTTP gate or a gate's database is away.
// A candidate may boot before them.
func (r *campaign) awaitGates(ctx context.Context, cmd *cobra.Command) (closeGates func(), err error) {
	var o holder.Outage
	httpWait := r.NewHTTPWait()
	for {
		closeGates, err = r.OpenGates(ctx, cmd, &r.flags.Flags, 1)
		if httpWait.RetriesOpen(ctx, err) {
			r.setWhy(err)
			continue
		}
		if ctx.Err() != nil || !o.MayEnd(err, r.Host.Now()) {
			return closeGates, err
		}
		if !o.Reported {
			o.Reported = true
			r.Stderr.Printf("still trying: %s", o.Describe(err))
		}
		r.setWhy(err)
		r.Host.Sleep(ctx, o.Pause(r.Host.Now()))
	}
}
