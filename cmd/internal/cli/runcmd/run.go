// Package runcmd implements "holdfast run" and "holdfast elect".
package runcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"holdfast"
	"holdfast/cmd/internal/cli/diag"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/interrupt"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/pgfence"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/supervise"
	"holdfast/engine/cluster"
	"holdfast/internal/pgsetup"
)

// Limits of run's flags. The service enforces the same ones.
const (
	maxValue  = 4096
	maxPeriod = 400 * 24 * time.Hour
	maxLimit  = 10_000
)

// A runRequest is a validated command line of run.
type runRequest struct {
	job
	acquire cluster.AcquireOptions
	wait    time.Duration // 0: without limit
	output  *outputFile   // nil without --output

	conflictCode int
	abandoned    bool // a signal has ended the wait for the release
}

type runFlags struct {
	jobFlags
	waitFlags
	oncePer, remember, maxHold time.Duration
	onceFor                    string
	shared, retryFailed        bool
	limit, conflictCode        int
	output                     []string
}

const runHelp = `Runs CMD while holding the lock NAME, and ends CMD before the lock can pass to
another holder. Needs Linux or macOS.

CMD gets HOLDFAST_LOCK, HOLDFAST_TOKEN (the fencing token, for a gate) and
HOLDFAST_TOKEN_NUMBER in its environment. Its arguments are passed unchanged;
no shell is involved unless you name one: -- sh -c '…'.

If the lease cannot be renewed, CMD and all its descendants get SIGTERM --grace
before the deadline and SIGKILL at the deadline, whatever process group or
session they are in. If holdfast run is killed, they are killed too. Only when
CMD exits by itself do its daemons (setsid) keep running; they are listed.

SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2 and SIGWINCH are forwarded
once. After one of the first four, holdfast run waits for CMD without a limit,
ends its remaining descendants, and then releases the lock. On a terminal,
Ctrl-C and Ctrl-Z reach CMD directly. In a systemd unit, set KillMode=mixed:
otherwise CMD gets SIGTERM twice, from systemd and from holdfast run.

--fence VARIABLE fences what CMD sends to the PostgreSQL database whose URL is in
that environment variable; PGHOST stands for libpq's variables. CMD finds a local
relay's address there instead. The next holder ends CMD's database sessions before
it starts, but waits for a concurrent index build, within --wait.

--output FILE replaces FILE with CMD's standard output, if CMD exits with 0 and
its token is still current. Otherwise, and after a stop signal, FILE keeps its
content and the run fails. Needs Linux and a local disk.

--arm KIND=PLACE arms a gate with the token before CMD starts, so that the
gate refuses earlier holders. A missing gate is created. If arming fails,
CMD is not started. 'holdfast gate arm --help' lists the kinds and places.
--arm alone does not fence what CMD writes directly, as with > or an S3 tool.

--once-for KEY runs CMD once for each key among all hosts. Use it for scheduled
jobs, with the date as the key. 'holdfast lock get NAME' shows the runs. CMD also
gets HOLDFAST_ONCE_FOR and HOLDFAST_ATTEMPT. If CMD ends during an outage, run
tries to record the outcome for as long as the lease lasts, and says if it cannot.

--once-per is a minimum interval: it closes the lock, for all its users, for nine
tenths of the period from the grant. 'holdfast lock reopen NAME' opens it early.
A command that could not be started uses up no key and no period, but its key is
reported as failed.

--engine uses a lock system that you already run, instead of 'holdfast serve':
  etcd://HOST:2379,HOST:2379,…[/PREFIX]   zk://HOST:2181,HOST:2181,…[/ROOT]
  postgres://HOST:5432/DATABASE           redis://HOST:6379[/DB]
  redlock://HOST,HOST,HOST,HOST,HOST[/DB]
USER:PASSWORD@ may precede the hosts; other users can read arguments, so put such
an address in HOLDFAST_ENGINE. --ca, --cert and --key apply to engines too. The
two Redis engines have no fencing tokens; --require-fencing refuses them.

After waiting for 3 s, run names the holder on stderr. It gives up if the service
refuses new work for 5 s or, without --wait, is unreachable for 5 s. If it loses
its place in the queue, it queues again. Locks are not reentrant: a nested run
that would wait forever for its own parent, or that has its key, is refused.

Limits: nothing is ended while holdfast run and its guardian process are both
paused (SIGSTOP, a frozen container, a sleeping machine). If both are killed at
once, a process that has only just left CMD's group can survive. Unless it is
root, holdfast cannot end another user's processes (sudo). Work handed to a daemon
(docker, systemd-run, ssh) is not a descendant. On macOS, CMD survives if both
processes are killed at once, and a daemon can escape. Where a late write would
do harm, use a gate.

`

// NewRun returns the run command.
func NewRun() *cobra.Command {
	f := &runFlags{conflictCode: exit.Conflict, limit: 1}
	cmd := &cobra.Command{
		Use:   "run NAME [flags] -- CMD [ARG…]",
		Short: "Run a command while holding a lock",
		Long:  runHelp + runExitHelp,
		Example: `  holdfast run nightly --no-wait -- /usr/local/bin/backup --full
  holdfast run migrations --fence DATABASE_URL -- ./manage.py migrate
  holdfast run export --output invoices.csv -- make-invoices
  holdfast run billing --once-for "$(date +%F)" --retry-failed -- sh -c 'make-invoices && send-invoices'`,
		RunE: func(cmd *cobra.Command, args []string) error {
			stderr := diag.NewAsyncWriter(cmd.ErrOrStderr())
			defer stderr.Close()
			r, err := f.request(cmd, args, stderr)
			if err != nil {
				return err
			}
			if err := r.findCommand(); err != nil {
				return r.failedToStart(cmd.Context(), "the command is missing or not executable", err)
			}
			closeGates, err := r.openGates(cmd, &f.jobFlags, f.limit)
			if err != nil {
				return r.failedToStart(cmd.Context(), "a gate of --arm or --fence could not be opened", err)
			}
			defer closeGates()
			if err := r.openOutput(cmd.Context(), f); err != nil {
				return r.failedToStart(cmd.Context(), "the file of --output could not be opened", err)
			}
			supervise.ReapIfInit()
			return r.run(cmd.Context())
		},
	}
	f.register(cmd)
	return cmd
}

func (f *runFlags) register(cmd *cobra.Command) {
	fs := cmd.Flags()
	f.jobFlags.register(cmd)
	f.waitFlags.register(cmd)
	fs.StringArrayVar(&f.output, "output", nil, "`file` to replace with the command's standard output, if it succeeds and its token is current")
	flags.AddBool(fs, &f.shared, "shared", "acquire the lock in shared mode")
	fs.Var(flags.Int(&f.limit, 1, maxLimit), "limit", "maximum number of concurrent holders, 1 to 10000; all clients must use the same value")
	durationFlag(cmd, &f.oncePer, "once-per", time.Millisecond, maxPeriod, "minimum interval: close the lock for 0.9 of this time from the grant; for a schedule, use --once-for")
	fs.StringVar(&f.onceFor, "once-for", "", "run at most once for this `key` across all hosts, such as a date; at most 128 bytes")
	durationFlag(cmd, &f.remember, "remember", time.Second, maxPeriod, "with --once-for: how long the service remembers this run (default 45d)")
	flags.AddBool(fs, &f.retryFailed, "retry-failed", "with --once-for or --once-per: a run that failed may be repeated")
	durationFlag(cmd, &f.maxHold, "max-hold", time.Millisecond, maxPeriod, "end the command after this long; checked at each renewal, so up to ttl/6 late")
	fs.Var(flags.Int(&f.conflictCode, 0, 255), "conflict-exit-code", "exit code to use instead of 75 if the lock is held or closed, 0 to 255; with 0, a skipped run prints nothing")
}

// request validates the command line without contacting a server.
func (f *runFlags) request(cmd *cobra.Command, args []string, stderr *diag.AsyncWriter) (*runRequest, error) {
	g, err := f.jobFlags.request(cmd, args, stderr)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(f.waitFlags.check(cmd), f.checkKey(cmd, stderr)); err != nil {
		return nil, err
	}
	switch {
	case f.shared && f.limit > 1:
		return nil, exit.Usagef("--shared and --limit %d cannot be combined: a semaphore has no shared mode", f.limit)
	case f.retryFailed && !cmd.Flags().Changed("once-per") && f.onceFor == "":
		return nil, exit.Usagef("--retry-failed needs --once-per PERIOD or --once-for KEY")
	}
	r := &runRequest{job: g, wait: f.wait, conflictCode: f.conflictCode}
	r.acquire = cluster.AcquireOptions{
		Try: f.noWait, Shared: f.shared, OncePer: f.oncePer, RetryFailed: f.retryFailed, MaxHold: f.maxHold, Value: g.value,
		OnceFor: f.onceFor, Remember: f.remember,
	}
	if f.limit > 1 {
		r.acquire.Limit = uint32(f.limit)
	}
	return r, nil
}

// run acquires, runs the command under the lock, and releases.
func (r *runRequest) run(ctx context.Context) error {
	stopped, _, stop := interrupt.Notify(ctx) // also between the tries
	defer stop()
	for {
		again, err := r.runOnce(ctx)
		left := time.Until(r.waitUntil).Round(time.Millisecond)
		if !again || stopped.Err() != nil || left <= 0 {
			return err
		}
		r.stderr.Printf("%s; retrying at the end of the queue", exit.Message(err))
		ctx, r.wait = stopped, left
	}
}

// mayRequeue reports whether a lock that was never used has expired, as on an overloaded host,
// and --wait asks for another try. A lost grant has used up its key or period.
func (r *runRequest) mayRequeue(lock heldLock) bool {
	lost, ok := errors.AsType[*holdfast.Lost](context.Cause(lock.Context()))
	expired := ok && (lost.Cause == holdfast.CauseExpired || lost.Cause == holdfast.CauseUnreachable)
	return expired && r.wait > 0 && r.acquire.OnceFor == "" && r.acquire.OncePer == 0
}

// runOnce is one try of run. again is true if the command was not started, and may yet be.
func (r *runRequest) runOnce(ctx context.Context) (again bool, _ error) {
	ctx, interrupted, stop := interrupt.Notify(ctx)
	defer stop()
	var lock heldLock
	a, err := r.dial(ctx)
	if err == nil {
		defer a.close()
		lock, err = a.get(ctx)
	}
	if grant, ok := lock.(*holdfast.Grant); ok && r.acquire.RetryFailed && r.acquire.OncePer > 0 {
		if note := r.rerunNote(a.client, grant); note != "" {
			r.stderr.Printf("%s", note)
		}
	}
	if err == nil {
		err = exit.WithCode(exit.Failure, r.arm(ctx, lock, notStarted))
	}
	if errors.Is(err, pgsetup.ErrRestoring) {
		err = exit.WithCode(exit.Conflict, err)
	}
	// Later signals are for the command. The handlers overlap, so none is missed.
	signals := supervise.Notify()
	stop()
	if s := interrupted(); s != 0 {
		err = exit.WithCode(exit.Signal+int(s), fmt.Errorf("ended by %s before the command started; the lock is not held", output.SignalName(s)))
	}
	if err == nil {
		end, unpublished := r.executeAndPublish(lock, supervise.Command{Lease: lock, Signals: signals, Env: r.describeRun(lock)})
		if end.Err == nil {
			return false, cmp.Or(unpublished, r.finish(lock, end, signals))
		}
		if err = startError(end.Err); end.Lost != nil {
			err = exit.WithCode(exit.Lost, err)
		}
	}
	if lock != nil {
		again = r.mayRequeue(lock)
		r.releaseUnused(lock, signals)
	}
	return again, err
}

// releaseUnused releases a lock whose command never started, and gives back the period
// or the key that the grant used.
func (r *runRequest) releaseUnused(lock heldLock, signals <-chan os.Signal) {
	if grant, ok := lock.(*holdfast.Grant); ok && (r.acquire.OnceFor != "" || r.acquire.OncePer > 0 && !r.acquire.RetryFailed) {
		ctx, cancel := context.WithTimeout(context.Background(), remote.CallTimeout)
		defer cancel()
		switch err := r.client.RefundPeriod(ctx, grant); {
		case err == nil, r.acquire.RetryFailed:
		case r.acquire.OnceFor != "":
			r.stderr.Printf("key %q may count as used: %s; %s", r.acquire.OnceFor, exit.Message(err), r.clearAdvice())
		default:
			r.stderr.Printf("lock %q may stay closed for this period: %s; %s", r.name, exit.Message(err), r.reopenAdvice())
		}
	}
	_ = r.release(lock, signals, holdfast.Failed()) // if not, the lease expires
}

// release releases the lock. During an outage, that can take a job the rest of its lease, so
// a stop signal limits the wait to the time of one more call.
func (r *runRequest) release(lock heldLock, signals <-chan os.Signal, opts ...holdfast.ReleaseOption) error {
	if r.abandoned = slices.ContainsFunc(r.fenced, func(d *pgfence.Database) bool { return d.GrantGone }); r.abandoned {
		return nil
	}
	done := make(chan error, 1)
	go func() { done <- lock.Release(context.Background(), opts...) }()
	var limit <-chan time.Time
	for {
		select {
		case err := <-done:
			// The lock may have been lost between the command's end and the release.
			if g, ok := lock.(*holdfast.Grant); ok && g.Cause() != nil && (r.acquire.OnceFor != "" || r.acquire.RetryFailed) {
				return errors.New(exit.Message(g.Cause()) + "; " + notRecorded)
			}
			return err
		case s := <-signals:
			if limit == nil && supervise.IsStopSignal(s) {
				limit = time.After(remote.CallTimeout)
			}
		case <-limit:
			r.abandoned = true
			return fmt.Errorf("a signal ended the wait for the release of lock %q; %s", r.name, notRecorded)
		}
	}
}

const notRecorded = "the outcome of the run may not be recorded"

// finish releases the lock and converts the command's result to run's.
func (r *runRequest) finish(lock heldLock, end supervise.Result, signals <-chan os.Signal) error {
	failed := end.Lost != nil || end.Code != 0
	var opts []holdfast.ReleaseOption
	if failed {
		opts = append(opts, holdfast.Failed())
	}
	r.recordExit(lock, end)
	if err := r.release(lock, signals, opts...); err != nil && end.Lost == nil {
		r.stderr.Printf("%s", exit.Message(err))
	}
	switch {
	case !failed || end.Lost != nil || !r.acquire.RetryFailed:
	case r.acquire.OnceFor != "":
		r.stderr.Printf("the command failed: lock %q stays open for another run of key %q (--retry-failed)", r.name, r.acquire.OnceFor)
	default:
		r.stderr.Printf("the command failed: lock %q stays open for another run in this period (--retry-failed)", r.name)
	}
	switch {
	case end.Lost != nil && len(end.Survivors) > 0:
		return exit.WithCode(exit.Lost, fmt.Errorf("lock %q was lost while the command ran, and some of its processes could not be killed: %w", r.name, exit.LossCause(end.Lost)))
	case end.Lost != nil:
		return exit.WithCode(exit.Lost, fmt.Errorf("lock %q was lost while the command ran; the command was terminated (exit code %d): %w", r.name, end.Code, exit.LossCause(end.Lost)))
	case end.Code != 0:
		return exit.WithCode(end.Code, exit.ErrSilent)
	}
	return nil
}

const runExitHelp = `Exit codes:
  the command's own code, or 128+n if signal n ended it; except
  64       bad usage; nothing was started
  69       no server reachable, or no quorum; nothing was started
  75       not acquired: busy, not granted in time, closed by --once-for or
           --once-per, in use with another --limit, or a limit of the service is
           reached; nothing was started (--conflict-exit-code N replaces 75 only
           if the lock is held or closed)
  79       the lock was lost while the command ran (lease expired, revoked,
           session ended, maximum hold), or just before; the command was ended
           or not started; the cause is on stderr
  126      the command is not executable; nothing was started
  127      the command was not found; nothing was started
  128+n    holdfast itself was ended by signal n before the command started
  1        arming or something else failed before the command started, or
           the file of --output could not be replaced`
