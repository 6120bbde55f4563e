// Package runcmd implements "holdfast run" and "holdfast elect".
package runcmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/cli/diag"
	"holdfast/internal/cli/exit"
	"holdfast/internal/cli/flags"
	"holdfast/internal/cli/interrupt"
	"holdfast/internal/cli/output"
	"holdfast/internal/proctable"
	"holdfast/internal/supervise"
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

	conflictCode int
}

type runFlags struct {
	jobFlags
	wait, oncePer, maxHold      time.Duration
	noWait, shared, retryFailed bool
	limit, conflictCode         int
}

// NewRun returns the run command.
func NewRun() *cobra.Command {
	f := &runFlags{conflictCode: exit.Conflict, limit: 1}
	cmd := &cobra.Command{
		Use:   "run NAME [flags] -- CMD [ARG…]",
		Short: "Run a command while holding a lock",
		Long: `Runs CMD while holding the lock NAME, and ends CMD before the lock can pass to
somebody else.

CMD runs in a process group of its own. If the lease cannot be renewed, the
whole group gets SIGTERM when the grace before the deadline begins, and SIGKILL
at the deadline; SIGTERM is never taken back. The lock is released only after
the command has ended. Processes that leave the group (setsid) are not ended,
but reported. If holdfast run itself is killed, the group is killed.

CMD gets HOLDFAST_LOCK, HOLDFAST_TOKEN (the fencing token, for a gate) and
HOLDFAST_TOKEN_NUMBER in its environment. Its arguments reach it as they are;
no shell is involved unless you name one: -- sh -c '…'.

--once-per closes the lock, for all who use it, for nine tenths of the period
from the grant.

--engine uses a lock system that you run already, instead of 'holdfast serve':
  etcd://HOST:2379,HOST:2379,…[/PREFIX]   zk://HOST:2181,HOST:2181,…[/ROOT]
  postgres://HOST:5432/DATABASE           redis://HOST:6379[/DB]
  redlock://HOST,HOST,HOST,HOST,HOST[/DB]
with USER:PASSWORD@ before the hosts, if need be; arguments can be read by others,
so an address with a password belongs in HOLDFAST_ENGINE. --ca, --cert and --key
are for these systems, too. The two on Redis have no fencing tokens, so CMD gets
none: --require-fencing refuses them.

The wait for the lock ends early if the service cannot be reached, or refuses
new work, for 5 s. If an operator ends the session that waits, run queues again.

SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2 and SIGWINCH are forwarded
to the group, once; holdfast run then waits for the command, however long that
takes, and says so if it takes longer than --grace. On a terminal, Ctrl-C and
Ctrl-Z reach the command as if it ran alone.

What it cannot do: processes that are themselves stopped (SIGSTOP on holdfast
run and its guardian, a frozen container, a machine that sleeps) end nothing in
time. A command that becomes another user (sudo) cannot be ended by a holdfast
that is not root. Where a late write would do harm, give the token to a gate at
the resource.

` + runExitHelp,
		Example: `  holdfast run nightly --no-wait -- /usr/local/bin/backup --full
  holdfast run billing --once-per 1h -- sh -c 'make-invoices && send-invoices'`,
		RunE: func(cmd *cobra.Command, args []string) error {
			stderr := diag.NewAsyncWriter(cmd.ErrOrStderr())
			defer stderr.Close()
			r, err := f.request(cmd, args, stderr)
			if err != nil {
				return err
			}
			return r.run(cmd.Context())
		},
	}
	f.register(cmd)
	return cmd
}

func (f *runFlags) register(cmd *cobra.Command) {
	fs := cmd.Flags()
	f.jobFlags.register(cmd)
	durationFlag(cmd, &f.wait, "wait", time.Millisecond, 0, "how long to wait for the lock, once a server answers (default: without limit)")
	flags.AddBool(fs, &f.noWait, "no-wait", "do not wait: exit with 75 if the lock is held")
	flags.AddBool(fs, &f.shared, "shared", "hold the lock beside other shared holders")
	fs.Var(flags.Int(&f.limit, 1, maxLimit), "limit", "how many may hold the lock at a time; the same for all who use it; 1 to 10000")
	durationFlag(cmd, &f.oncePer, "once-per", time.Millisecond, maxPeriod, "run at most once in this period, over all hosts; else exit with 75 at once")
	flags.AddBool(fs, &f.retryFailed, "retry-failed", "with --once-per: a run that failed may be repeated within the period")
	durationFlag(cmd, &f.maxHold, "max-hold", time.Millisecond, maxPeriod, "end the command after this long, or up to ttl/6 later, when its next renewal tells")
	fs.Var(flags.Int(&f.conflictCode, 0, 255), "conflict-exit-code", "exit code instead of 75, 0 to 255")
}

// request validates the command line without contacting a server.
func (f *runFlags) request(cmd *cobra.Command, args []string, stderr *diag.AsyncWriter) (*runRequest, error) {
	g, err := f.jobFlags.request(cmd, args, stderr)
	if err != nil {
		return nil, err
	}
	switch {
	case f.noWait && cmd.Flags().Changed("wait"):
		return nil, exit.Usagef("--wait and --no-wait exclude each other: give one of them")
	case f.shared && f.limit > 1:
		return nil, exit.Usagef("--shared and --limit %d exclude each other: a lock with permits has no shared holders", f.limit)
	case f.retryFailed && !cmd.Flags().Changed("once-per"):
		return nil, exit.Usagef("--retry-failed needs --once-per PERIOD")
	}
	r := &runRequest{job: g, wait: f.wait, conflictCode: f.conflictCode}
	r.acquire = cluster.AcquireOptions{
		Try: f.noWait, Shared: f.shared, OncePer: f.oncePer, RetryFailed: f.retryFailed, MaxHold: f.maxHold, Value: g.value,
	}
	if f.limit > 1 {
		r.acquire.Limit = uint32(f.limit)
	}
	return r, r.findCommand()
}

// run acquires, runs the command under the lock, and releases.
func (r *runRequest) run(ctx context.Context) error {
	ctx, interrupted, stop := interrupt.Notify(ctx)
	defer stop()
	var lock heldLock
	a, err := r.dial(ctx)
	if err == nil {
		defer a.close()
		lock, err = a.get(ctx)
	}
	if grant, ok := lock.(*holdfast.Grant); ok && r.acquire.RetryFailed {
		if note := r.rerunNote(a.client, grant); note != "" {
			r.stderr.Printf("%s", note)
		}
	}
	// From here on signals are for the command. Whatever came before is not
	// lost: it is looked at after the change.
	signals := supervise.Notify()
	stop()
	if s := interrupted(); s != 0 {
		if lock != nil {
			_ = lock.Release(context.Background(), holdfast.Failed())
		}
		return exit.WithCode(exit.Signal+int(s), fmt.Errorf("ended by %s before the command started; nothing stays held", output.SignalName(s)))
	}
	if err != nil {
		return err
	}
	return r.finish(lock, r.execute(lock, supervise.Command{Lease: lock, Signals: signals}))
}

// finish releases the lock and converts the command's result to run's.
func (r *runRequest) finish(lock heldLock, end supervise.Result) error {
	if len(end.Survivors) > 0 {
		r.stderr.Printf("these processes left the command's group and live on, without the lock: %s", proctable.Format(end.Survivors))
	}
	failed := end.Err != nil || end.Lost != nil || end.Code != 0
	var opts []holdfast.ReleaseOption
	if failed {
		opts = append(opts, holdfast.Failed())
	}
	if err := lock.Release(context.Background(), opts...); err != nil && end.Lost == nil {
		r.stderr.Printf("%s", exit.Message(err))
	}
	if failed && end.Lost == nil && r.acquire.RetryFailed {
		r.stderr.Printf("the command failed: lock %q stays open for another run in this period (--retry-failed)", r.name)
	}
	switch {
	case end.Err != nil:
		return startError(end.Err)
	case end.Lost != nil:
		return exit.WithCode(exit.Lost, fmt.Errorf("lock %q was lost while the command ran, which was ended (exit code %d): %w", r.name, end.Code, exit.LossCause(end.Lost)))
	case end.Code != 0:
		return exit.WithCode(end.Code, exit.ErrSilent)
	}
	return nil
}

const runExitHelp = `Exit codes:
  the command's own code, or 128+n if signal n ended it; except
  64       bad usage; nothing was started
  69       no server reachable; nothing was started
  75       not acquired: busy, not granted in time, closed by --once-per, in
           use with another --limit, or a limit of the service is reached;
           nothing was started (--conflict-exit-code N replaces 75)
  79       the lock was lost while the command ran (lease ran out, revoked,
           session ended, maximum hold); the command was ended; the cause is
           on stderr
  126      the command is not executable; nothing was acquired
  127      the command was not found; nothing was acquired
  128+n    holdfast itself was ended by signal n before the command started
  1        failed for another reason before the command started`
