package runcmd

import (
	"errors"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/fence"
	"holdfast/internal/cli/diag"
	"holdfast/internal/cli/exit"
	"holdfast/internal/cli/flags"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/remote"
)

// maxElection leaves room for the suffix of the lock that a preferred candidate holds.
const maxElection = fence.MaxLockName - len("/preferred")

type electFlags struct {
	jobFlags
	prefer, stopOnSuccess, stopOnFailure bool
	rest                                 time.Duration
	health                               string
	show, follow                         bool
	format                               *string
}

const electHelp = `Stands in the election NAME, and runs CMD whenever this candidate is in office.
At most one candidate is: the primary. When it loses office, CMD is ended before
the next primary's begins, and the candidate stands again: after an outage, a
revoke, the end of its session, for ever. Each time in office starts CMD anew.

CMD is kept as 'holdfast run' keeps it: in a process group of its own, which
gets SIGTERM when office is lost or handed over, and SIGKILL after --grace or
when the lease ends, whichever is first; SIGTERM is never taken back. If
holdfast elect is killed, the group is killed. CMD gets HOLDFAST_LOCK,
HOLDFAST_TOKEN (the fencing token, for a gate) and HOLDFAST_TOKEN_NUMBER in its
environment; the token is another one each time.

If CMD ends by itself, holdfast elect leaves office, rests (--rest), so that
others have a chance, and stands again; with --stop-on-success or
--stop-on-failure it ends instead.

--value is published while this candidate is in office: the address of the
primary, say. 'holdfast elect NAME --show' prints who is in office and its
value, and needs no command; --follow goes on with each change. What it prints
may be old when it is read.

--prefer makes this the candidate that should be in office. When it has stood in
the queue for 10s, the primary hands over: it ends its CMD, as above. A preferred
candidate that left office because its CMD ended, or that was revoked, stands as
any other from then on, so that office does not go to and fro.

--engine holds the election on a lock system that you run already, such as
etcd://HOST,HOST,HOST; see 'holdfast run --help'. --value, --prefer and --show need
'holdfast serve'. The two on Redis have no tokens, and may have two primaries for a
while after a fail-over: --require-fencing refuses them.

SIGHUP, SIGINT, SIGQUIT and SIGTERM end holdfast elect: the signal is forwarded
to CMD, whose whole group is killed if it has not ended after --grace; then the
next candidate begins. A second SIGINT, SIGQUIT or SIGTERM, half a second later
or more, kills at once. Others (SIGUSR1, SIGUSR2, SIGWINCH) are only forwarded.
On a terminal, Ctrl-C ends both. To make
a primary step down and stand again, revoke its grant:
'holdfast lock revoke NAME --token N'.

Probes: --health-listen HOST:PORT serves over HTTP, for Kubernetes, load
balancers and 'curl -f':
  GET /standing   200 while this candidate is in office or in the queue, or has
                  been out of both for less than twice --ttl; else, and until
                  it first stands, 503
  GET /primary    200 while it is in office; else 503
Both tell, in one JSON object, the state, since when, and why it does not stand.
A process that hangs answers neither, which a file could not show.

What it cannot do: processes that are themselves stopped (SIGSTOP on holdfast
elect and its guardian, a frozen container, a machine that sleeps) end nothing in
time. Where a late write would do harm, give the token to a gate at the resource.

`

// NewElect returns the elect command.
func NewElect() *cobra.Command {
	f := &electFlags{}
	cmd := &cobra.Command{
		Use:   "elect NAME [flags] -- CMD [ARG…]",
		Short: "Run a command on one of many machines: the primary",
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
			return r.run(cmd.Context())
		},
	}
	f.register(cmd)
	return cmd
}

func (f *electFlags) register(cmd *cobra.Command) {
	fs := cmd.Flags()
	f.jobFlags.register(cmd)
	fs.Lookup("value").Usage = "`text` to publish while in office, at most 4096 bytes"
	fs.Lookup("label").Usage = "who stands, for people, at most 256 bytes (default: user and command)"
	flags.AddBool(fs, &f.prefer, "prefer", "the candidate that should be in office: others hand over to it")
	flags.AddBool(fs, &f.stopOnSuccess, "stop-on-success", "end when CMD ends by itself with 0")
	flags.AddBool(fs, &f.stopOnFailure, "stop-on-failure", "end when CMD ends by itself with another code, with that code")
	durationFlag(cmd, &f.rest, "rest", time.Millisecond, 0, "how long not to stand after CMD ended by itself, or a revoke (default 5s)")
	fs.StringVar(&f.health, "health-listen", "", "serve /standing and /primary at this `host:port`")
	flags.AddBool(fs, &f.show, "show", "print who is in office, instead of standing")
	flags.AddBool(fs, &f.follow, "follow", "with --show: go on with each change, until interrupted")
	f.format = flags.AddOutput(cmd)
	fs.Lookup("output").Usage = "with --show: what to print"
}

// request validates the command line without contacting a server.
func (f *electFlags) request(cmd *cobra.Command, args []string, stderr *diag.AsyncWriter) (*campaign, error) {
	g, err := f.jobFlags.request(cmd, args, stderr)
	if err != nil {
		return nil, err
	}
	if err := checkElection(g.name); err != nil {
		return nil, err
	}
	for _, name := range []string{"follow", "output"} {
		if cmd.Flags().Changed(name) {
			return nil, exit.Usagef("--%s goes with --show, which stands in no election", name)
		}
	}
	if f.health != "" {
		if err := flags.CheckAddress(f.health, true); err != nil {
			return nil, exit.Usagef("--health-listen: %w", err)
		}
	}
	r := &campaign{job: g, flags: *f, began: time.Now(), why: errors.New("no server was found yet")}
	return r, r.findCommand()
}

func checkElection(name string) error {
	if len(name) > maxElection {
		return exit.Usagef("the election's name has %d bytes: want at most %d", len(name), maxElection)
	}
	return flags.CheckLockName(name)
}

// withShow are the flags that --show goes with.
var withShow = map[string]bool{"show": true, "follow": true, "output": true, "server": true, "cert": true, "key": true, "ca": true}

// checkShow checks the command line of --show.
func checkShow(cmd *cobra.Command, args []string) (name string, err error) {
	if _, err := remote.Engine(cmd, nil); err != nil {
		return "", err
	}
	cmd.Flags().Visit(func(fl *pflag.Flag) {
		if !withShow[fl.Name] && err == nil {
			err = exit.Usagef("--show stands in no election, and does not go with --%s", fl.Name)
		}
	})
	switch {
	case err != nil:
		return "", err
	case cmd.ArgsLenAtDash() >= 0 && len(args) > cmd.ArgsLenAtDash():
		return "", exit.Usagef("--show runs no command: leave '-- %s' out", output.Printable(strings.Join(args[cmd.ArgsLenAtDash():], " ")))
	case len(args) != 1:
		return "", exit.Usagef("%s --show got %d arguments, want exactly: NAME", cmd.CommandPath(), len(args))
	}
	return args[0], checkElection(args[0])
}

const electExitHelp = `Exit codes:
  0        ended as a signal asked, or by --stop-on-success; --show: printed
  n        the command ended with n (128+s by signal s), and --stop-on-failure
  1        failed for another reason; stderr says why
  64       bad usage; nothing was started
  66       --show: nobody is in office
  69       --show: no server reachable (a candidate waits until one is)
  126      the command is not executable; nothing was acquired
  127      the command was not found; nothing was acquired`
