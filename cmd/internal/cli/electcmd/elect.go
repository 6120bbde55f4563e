// Package electcmd implements "holdfast elect".
package electcmd

import (
	"errors"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/cmd/internal/cli/diag"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/holder"
	"holdfast/cmd/internal/cli/output"
	"holdfast/fence"
)

// maxElection leaves room for the suffix of the lock that a preferred candidate holds.
const maxElection = fence.MaxLockName - len("/preferred")

type electFlags struct {
	holder.Flags
	prefer, stopOnSuccess, stopOnFailure bool
	rest                                 time.Duration
	health                               string
	forwardSIGHUP                        bool
	show, follow                         bool
	format                               *string
}

const electHelp = `Joins the election NAME, and runs CMD whenever this candidate is the primary.
When it stops being primary, CMD is ended before the next primary's starts, and
the candidate campaigns again: after an outage, a revoke or the end of its
session. Each term starts CMD again, with a new token. With the default --ttl and
--grace, an outage of 6s can end a term.
On Windows, only --show is supported.

CMD is supervised as by 'holdfast run', with the same environment and limits. At
the end of a term, CMD and all its descendants, daemons included, get SIGTERM,
and SIGKILL after --grace or when the lease ends, whichever is first.

If CMD exits by itself, the candidate resigns, waits for --rest and campaigns
again; with --stop-on-success or --stop-on-failure it exits instead.

A paused primary can overlap with the next. --fence VARIABLE protects a database
from it, and --arm protects what CMD itself writes through a gate. If either
fails, CMD is not started, and the term counts as failed. If only the database is
away, the candidate keeps trying.

--value, such as the primary's address, is published during the term.
'holdfast elect NAME --show' prints the primary's label, host, token and value,
which may be out of date when you read them; --follow prints each change.

--prefer marks the candidate that should be primary. After it has queued for 10s,
the primary hands over. It loses the preference when its CMD exits or its grant
is revoked, so that the role does not flap.

--engine holds the election on a lock system that you already run. --value and
--prefer need 'holdfast serve'. --show also works on PostgreSQL and etcd, where
--label can carry an address. The two Redis engines have no tokens and may have
two primaries after a failover; --require-fencing refuses them.

SIGHUP, SIGINT, SIGQUIT and SIGTERM end holdfast elect: the signal is forwarded,
and whatever still runs after --grace is killed. A second SIGINT, SIGQUIT or
SIGTERM, at least half a second later, kills at once. SIGUSR1, SIGUSR2 and SIGWINCH
are only forwarded. On a terminal, Ctrl-C ends both CMD and holdfast elect. To make
a primary step down and campaign again: 'holdfast lock revoke NAME --token N'.

--forward-sighup is for a daemon that reloads on SIGHUP. That signal then goes
only to CMD's own process, not to its children, and the term continues. A
candidate that is not primary ignores it.

--health-listen HOST:PORT serves two HTTP probes, which return the state as JSON:
  GET /standing   200 while this candidate is primary or queued, or was so less
                  than twice --ttl ago; else 503
  GET /primary    200 while it is primary; else 503

`

// New returns the elect command.
func New() *cobra.Command {
	f := &electFlags{}
	cmd := &cobra.Command{
		Use:   "elect NAME [flags] -- CMD [ARG…]",
		Short: "Elect a primary among several machines and run a command on it",
		Long:  electHelp + electExitHelp,
		Example: `  holdfast elect scheduler --value "$(hostname):8080" -- /usr/bin/scheduler
  holdfast elect scheduler --show -o json
  holdfast elect scheduler --prefer --health-listen 127.0.0.1:9000 -- ./scheduler`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if f.show {
				return f.showPrimary(cmd, args)
			}
			stderr := diag.NewAsyncWriter(cmd.ErrOrStderr())
			defer stderr.Close()
			r, err := f.request(cmd, args, stderr)
			if err != nil {
				return err
			}
			return r.run(cmd)
		},
	}
	f.register(cmd)
	return cmd
}

func (f *electFlags) register(cmd *cobra.Command) {
	fs := cmd.Flags()
	f.Flags.Register(cmd)
	fs.Lookup("value").Usage = "`text` to publish while primary, at most 4096 bytes"
	fs.Lookup("label").Usage = "the candidate's display name, at most 256 bytes (default: user and command)"
	flags.AddBool(fs, &f.prefer, "prefer", "prefer this candidate: other primaries hand over to it")
	flags.AddBool(fs, &f.stopOnSuccess, "stop-on-success", "exit when CMD exits with code 0")
	flags.AddBool(fs, &f.stopOnFailure, "stop-on-failure", "exit with CMD's code when CMD fails")
	flags.AddBool(fs, &f.forwardSIGHUP, "forward-sighup", "only forward SIGHUP to CMD's own process, for a reload, instead of exiting")
	holder.DurationFlag(cmd, &f.rest, "rest", time.Millisecond, 0, "pause before campaigning again after CMD exited or a revoke (default 5s)")
	fs.StringVar(&f.health, "health-listen", "", "serve /standing and /primary at this `host:port`")
	flags.AddBool(fs, &f.show, "show", "print the current primary without joining the election")
	flags.AddBool(fs, &f.follow, "follow", "with --show: print each change, until interrupted")
	f.format = flags.AddOutput(cmd)
	fs.Lookup("output").Usage = "with --show: output format"
}

// request validates the command line without contacting a server.
func (f *electFlags) request(cmd *cobra.Command, args []string, stderr *diag.AsyncWriter) (*campaign, error) {
	// This comes before the check for a command, which an observer does not need.
	for _, name := range []string{"follow", "output"} {
		if cmd.Flags().Changed(name) {
			return nil, exit.Usagef("--%s requires --show, which prints the primary and runs no command", name)
		}
	}
	g, err := f.Flags.Request(cmd, args, holder.ThisHost(), stderr)
	if err != nil {
		return nil, err
	}
	if err := checkElection(g.Name); err != nil {
		return nil, err
	}
	if f.health != "" {
		if err := flags.CheckAddress(f.health, true); err != nil {
			return nil, exit.Usagef("--health-listen: %w", err)
		}
	}
	r := &campaign{Job: g, flags: *f, began: time.Now(), why: errors.New("not yet connected to a server")}
	return r, r.FindCommand()
}

func checkElection(name string) error {
	if len(name) > maxElection {
		return exit.Usagef("the election name has %d bytes; the limit is %d", len(name), maxElection)
	}
	return flags.CheckLockName(name)
}

// withShow are elect's own flags that --show goes with. It also takes every flag that
// connects to the service; those are the persistent ones.
var withShow = map[string]bool{"show": true, "follow": true, "output": true, "engine": true}

// checkShow checks the command line of --show.
func checkShow(cmd *cobra.Command, args []string) (name string, err error) {
	cmd.Flags().Visit(func(fl *pflag.Flag) {
		if !withShow[fl.Name] && cmd.LocalNonPersistentFlags().Lookup(fl.Name) != nil && err == nil {
			err = exit.Usagef("--show does not join the election and cannot be combined with --%s", fl.Name)
		}
	})
	switch {
	case err != nil:
		return "", err
	case cmd.ArgsLenAtDash() >= 0 && len(args) > cmd.ArgsLenAtDash():
		return "", exit.Usagef("--show runs no command; remove '-- %s'", output.Printable(strings.Join(args[cmd.ArgsLenAtDash():], " ")))
	case len(args) != 1:
		return "", exit.Usagef("%s --show got %d arguments; expected only NAME", cmd.CommandPath(), len(args))
	}
	return args[0], checkElection(args[0])
}

const electExitHelp = `Exit codes:
  0        stopped by a signal or by --stop-on-success; --show succeeded
  n        with --stop-on-failure, the command's exit code (128+s for signal s)
  1        failed for another reason; stderr says why
  64       bad usage; nothing was started
  66       --show: there is no primary
  69       --show: no server or engine reachable (a candidate keeps trying instead)
  126      the command is not executable; nothing was started
  127      the command was not found; nothing was started`
