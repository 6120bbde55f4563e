// Package croncmd implements "holdfast cron". It only decides when an occurrence is due. The rules for
// running it are those of "holdfast run --schedule", which it starts as a child each time.
package croncmd

import (
	"context"
	"os"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/cmd/internal/cli/diag"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/runcmd"
)

const help = `Stays up, and runs CMD at each occurrence of SCHEDULE. Start it on every replica,
and each occurrence runs once among them. SCHEDULE is five cron fields in quotes,
or a name such as @daily.

Each occurrence is a 'holdfast run NAME --schedule SCHEDULE' with the same flags.
It shares its key with crontab lines and programs that have the same schedule.
One line on standard error gives its outcome and the next time.

At its start, cron declares the schedule, so that 'holdfast job check' expects it.

A new job waits for its next occurrence. If the job has run before, and all
replicas were down over its latest occurrence, that one runs at once. Runs never
overlap: after a run that overruns, only the latest occurrence starts.

After SIGTERM, SIGINT, SIGQUIT or SIGHUP, cron lets a running CMD finish, and exits.
A second signal is forwarded to CMD.

See docs/guides/jobs.md.

Exit codes:
  0        stopped on request, whatever the outcomes of the runs
  1        the lock service or a gate has refused the settings; stderr says why
  64       bad usage
  69       the settings rule out every server; an outage does not end cron
  126      the command is not executable
  127      the command was not found`

// New returns the cron command.
func New() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cron NAME SCHEDULE [flags] -- CMD [ARG…]",
		Short: "Run a command on a schedule, once among all replicas",
		Long:  help,
		Example: `  holdfast cron billing '0 2 * * *' -- make-invoices
  holdfast cron export @hourly --time-zone Europe/Berlin --output invoices.csv -- make-invoices`,
	}
	runFlags := runcmd.AddCronFlags(cmd)
	adaptFlags(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		stderr := diag.NewAsyncWriter(cmd.ErrOrStderr())
		defer stderr.Close()
		if err := parseAsRun(cmd, args); err != nil {
			return err
		}
		ctx, children := watchSignals(cmd.Context(), stderr.Printf)
		defer children.close()
		job, err := runFlags.Check(ctx, cmd, stderr)
		if err == nil {
			children.args, children.command = runArgs(cmd)
			s := scheduler{CronJob: job, clock: systemClock{}, start: children.run, logf: stderr.Printf}
			s.newestRuns = func(ctx context.Context) ([]run, error) { return firstLook(ctx, job, stderr.Printf) }
			err = s.serve(ctx)
		}
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	return cmd
}

// Flags of run that cron treats specially.
const (
	scheduleFlag     = "schedule"
	letFinishFlag    = "let-finish"
	conflictCodeFlag = "conflict-exit-code"
)

// unsuitable lists the flags of run that cron refuses. It knows them, so that it can say why.
var unsuitable = []string{"once-for", "once-per", "shared", "limit", conflictCodeFlag}

// adaptFlags rewords the help of run's flags.
func adaptFlags(fs *pflag.FlagSet) {
	for _, name := range append([]string{letFinishFlag}, unsuitable...) {
		fs.Lookup(name).Hidden = true
	}
	for name, usage := range map[string]string{
		scheduleFlag: "a further `CRON` schedule of the same command; may be repeated",
		"time-zone":  "the schedule's time `zone`, such as Europe/Berlin (default: this host's)",
		"ttl": "how long the lock stays held after its last renewal, 1s to 24h " +
			"(default: a third of the schedule's shortest interval, from 15s to 5m)",
		"wait": "how long after an occurrence its run may still start; 0 means --no-wait " +
			"(default: until the next occurrence)",
		"no-wait":      "skip an occurrence if the lock is held, and do not catch up on a missed one",
		"remember":     "how long each run is remembered (default 45d, or what suits the schedule)",
		"retry-failed": "let another replica repeat a run that has failed",
	} {
		fs.Lookup(name).Usage = usage
	}
}

// parseAsRun checks what only cron requires, and then gives cmd the arguments of run, where the
// schedule is a flag.
func parseAsRun(cmd *cobra.Command, args []string) error {
	const usage = "usage: holdfast cron NAME SCHEDULE [flags] -- CMD [ARG…]"
	dash := cmd.ArgsLenAtDash()
	switch {
	case dash < 0 && len(args) > 2:
		return flags.MissingDash(cmd, args)
	case dash < 0 || dash == len(args):
		return exit.Usagef("no command; %s", usage)
	case dash < 2:
		return exit.Usagef("expected a name and a schedule before '--'; %s", usage)
	case dash > 2:
		return exit.Usagef("%d arguments before '--', expected a name and a schedule: "+
			"put the schedule's five fields in quotes, as in '0 2 * * *'", dash)
	}
	var err error
	cmd.Flags().Visit(func(f *pflag.Flag) {
		switch {
		case f.Name == conflictCodeFlag:
			err = exit.Usagef("--%s does not apply to cron, which logs each outcome and stays up", f.Name)
		case slices.Contains(unsuitable, f.Name):
			err = exit.Usagef("--%s does not apply to cron, which runs each occurrence once, on one replica", f.Name)
		case flags.IsPath(f) && isPipe(f.Value.String()):
			err = exit.Usagef("--%s names a pipe, but cron reads it again for each occurrence; give a file", f.Name)
		}
	})
	if err != nil {
		return err
	}
	return cmd.Flags().Parse(append([]string{args[0], "--" + scheduleFlag + "=" + args[1], "--"}, args[dash:]...))
}

func isPipe(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode()&os.ModeNamedPipe != 0
}

// runArgs returns the arguments of each run, before and after its "--".
func runArgs(cmd *cobra.Command) (own, command []string) {
	args := cmd.Flags().Args()
	own = []string{"run", args[0]}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		// Cron withholds the first signal itself, and gives each run what is left of the wait.
		if f.Name != letFinishFlag && f.Name != "wait" && f.Name != "no-wait" {
			own = append(own, flags.Given(f)...)
		}
	})
	return own, args[1:]
}
