package runcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast"
	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/diag"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/supervise"
	"holdfast/internal/base/pgsetup"
	"holdfast/internal/base/platform/proctable"
	"holdfast/internal/client/waiting"
)

// A job is a command to run under a lock: what run and elect have in common.
type job struct {
	host    host
	target  backend.Target
	service backend.Service
	conn    *backend.Conn // nil until connected

	name         string
	argv         []string
	path         string   // of the executable
	connection   []string // see connectionFlags
	options      holdfast.Options
	grace        time.Duration
	value        []byte // to publish, or nil
	label        string
	shareSession bool
	gates        []gateopen.Named
	fenced       []fencedDatabase
	armedAt      time.Time    // when the arming for the present grant began
	wait         waiting.Wait // for the lock; that of an election is endless

	allowsUnusedFence bool
	commandSucceeded  bool // the last command has exited with 0, whatever the checks then made of it

	serviceOutage, gateOutage outage
	gateWaits                 []*gateWait // of fenced and gates; nil after a success

	stderr   *diag.AsyncWriter
	renewed  chan struct{} // receives after each renewal
	renewals *renewals
}

// jobFlags holds the flags that run and elect share.
type jobFlags struct {
	ttl, grace   time.Duration
	value, label string
	shareSession bool
	fencing      bool
	arm          []string
	audience     string
	fence        []string
	trustProxy   bool
}

// durationFlag adds a flag for a duration; max 0 is no limit.
func durationFlag(cmd *cobra.Command, d *time.Duration, name string, min, max time.Duration, usage string) {
	cmd.Flags().Var(flags.Duration(d, min, max), name, usage)
}

func (f *jobFlags) register(cmd *cobra.Command) {
	durationFlag(cmd, &f.ttl, "ttl", holdfast.MinTTL, holdfast.MaxTTL, "how long the lock stays held after its last renewal, 1s to 24h (default 15s)")
	durationFlag(cmd, &f.grace, "grace", time.Millisecond, 0, "time between SIGTERM and SIGKILL, at most half of --ttl (default: the smaller of 5s and ttl/3)")
	cmd.Flags().StringVar(&f.value, "value", "", "`text` to publish with the lock while it is held, at most 4096 bytes")
	cmd.Flags().StringVar(&f.label, "label", "", "the holder's display name, at most 256 bytes (default: user and command)")
	flags.AddBool(cmd.Flags(), &f.shareSession, "share-session", "give the command "+flags.EnvSession+", which lets it get its token signed (holdfast sequencer) and end the session")
	flags.AddBool(cmd.Flags(), &f.fencing, "require-fencing", "refuse to use an engine that has no fencing tokens")
	cmd.Flags().StringArrayVar(&f.arm, "arm", nil, "`KIND=PLACE` of a gate to arm before the command starts, as in sqlite=/srv/shop.db; fences only writes through that gate; may be repeated")
	gateopen.AddHeaderFlag(cmd)
	cmd.Flags().StringVar(&f.audience, "audience", "", "with --arm: sign the token for the gate with this `name`")
	cmd.Flags().StringArrayVar(&f.fence, "fence", nil, "fence the command's connections to the PostgreSQL or MySQL database whose URL is in this environment `VARIABLE`; may be repeated")
	flags.AddBool(cmd.Flags(), &f.trustProxy, "trust-proxy", "with --fence on PostgreSQL: accept a proxy that gives each client a database session of its own")
	flags.AddBool(cmd.Flags(), new(bool), unusedFenceFlag,
		"with --fence: succeed even if the command does not connect to the database (default: $"+flags.EnvName(unusedFenceFlag)+")")
	remote.AddEngineFlag(cmd)
	remote.AddServerFlags(cmd)
}

// splitCommand finds the lock's name and the command in the arguments.
func splitCommand(cmd *cobra.Command, args []string) (name string, argv []string, err error) {
	this := cmd.CommandPath()
	dash := cmd.ArgsLenAtDash()
	switch {
	case dash < 0 && len(args) > 1:
		return "", nil, flags.MissingDash(cmd, args)
	case dash < 0 || len(args) == dash:
		return "", nil, exit.Usagef("no command; usage: %s NAME [flags] -- CMD [ARG…]", this)
	case dash == 0:
		return "", nil, exit.Usagef("no lock name; usage: %s NAME [flags] -- CMD [ARG…]", this)
	case dash > 1:
		return "", nil, exit.Usagef("%d arguments before '--', expected only the lock name: %s NAME [flags] -- CMD [ARG…]", dash, this)
	}
	return args[0], args[dash:], checkName(args[0])
}

// checkName validates the name of a lock that is to be acquired.
func checkName(name string) error {
	return cmp.Or(flags.CheckLockName(name), flags.CheckPadding("the name", name))
}

// request validates the shared flags and arguments.
func (f *jobFlags) request(cmd *cobra.Command, args []string, h host, stderr *diag.AsyncWriter) (j job, err error) {
	j.host = h
	if j.name, j.argv, err = splitCommand(cmd, args); err != nil {
		return j, err
	}
	if err := refuseVariables(cmd); err != nil {
		return j, err
	}
	if err := f.configure(cmd, &j, stderr); err != nil {
		return j, err
	}
	if traits := j.service.Traits(); f.fencing && !traits.Fenced {
		return j, exit.Usagef("--require-fencing: %s has no fencing tokens, so stale writes cannot be rejected; use etcd, ZooKeeper, PostgreSQL or 'holdfast serve', or omit the flag if a duplicate run is harmless", traits.Name)
	}
	if j.allowsUnusedFence, err = boolOrEnv(cmd, unusedFenceFlag); err != nil {
		return j, err
	}
	if j.label == "" {
		j.label = output.Label(remote.UserName() + ": " + filepath.Base(j.argv[0]))
	}
	return j, nil
}

// configure validates the settings of the session and the connection, and stores them in j.
func (f *jobFlags) configure(cmd *cobra.Command, j *job, stderr *diag.AsyncWriter) (err error) {
	switch {
	case len(f.value) > maxValue:
		return exit.Usagef("--value has %d bytes; the limit is %d", len(f.value), maxValue)
	case len(f.label) > holdfast.MaxLabel:
		return exit.Usagef("--label has %d bytes; the limit is %d", len(f.label), holdfast.MaxLabel)
	case f.label != output.Label(f.label):
		return exit.Usagef("--label %q must be UTF-8 without control characters", f.label)
	}
	if j.options, j.grace, err = holdfast.RunTiming(f.ttl, f.grace); err != nil {
		return exit.WithCode(exit.Usage, fmt.Errorf("--ttl and --grace: %w", err))
	}
	j.stderr, j.renewed = stderr, make(chan struct{}, 1)
	j.renewals = new(renewals)
	if j.target, err = backend.Select(cmd, stderr.Printf); err != nil {
		return err
	}
	j.service, j.shareSession = j.target.Service(), f.shareSession
	if cmd.Flags().Changed("value") {
		j.value = []byte(f.value)
	}
	j.label, j.connection = f.label, connectionFlags(cmd)
	return nil
}

// connect completes s with the job's session, and sets j.conn. It waits, within --wait, for a
// restore of the engine's tables. retry says whether a later attempt could succeed.
func (j *job) connect(ctx context.Context, s backend.Settings) (retry bool, err error) {
	s.Session = j.options
	s.Session.Label, s.Session.Host, s.Session.OnPulse = j.label, j.host.name, j.onKeepalive
	for announced := false; ; announced = true {
		j.conn, retry, err = j.service.Connect(ctx, s)
		retry = j.serviceOutage.mayEnd(err, j.host.now()) || retry
		late := !j.wait.Until.IsZero() && j.host.now().After(j.wait.Until)
		if !errors.Is(err, pgsetup.ErrRestoring) || late || !j.host.sleep(ctx, redialPause) {
			return retry, err
		}
		if !announced {
			j.stderr.Printf("waiting for lock %q: %s", j.name, exit.Message(err))
		}
	}
}

// A heldLock is a lock under which a command runs.
type heldLock = backend.Lock

func (j *job) onKeepalive(p holdfast.PulseInfo) {
	j.renewals.note(p, j.host.now())
	if p.Err == nil {
		select {
		case j.renewed <- struct{}{}:
		default:
		}
	}
}

// findCommand checks that the command can be run here.
func (j *job) findCommand() (err error) {
	if err = supervise.Supported(); err == nil {
		j.path, err = supervise.LookPath(j.argv[0])
	}
	if err == nil {
		return nil
	}
	advice := ""
	if _, missing := os.Stat(j.argv[0]); missing != nil && strings.ContainsAny(j.argv[0], " \t\n|&;<>$=") {
		advice = "\nholdfast starts no shell; for shell syntax, use: -- sh -c " + output.ShellQuote(strings.Join(j.argv, " "))
	}
	return startError(fmt.Errorf("%w; nothing was acquired%s", err, advice))
}

// startError adds the exit code to the error of a command that never started.
func startError(err error) error {
	if e, ok := errors.AsType[*supervise.ExecError](err); ok {
		return exit.WithCode(e.Code, err)
	}
	return exit.WithCode(exit.Failure, err)
}

// execute completes c with the job's settings and runs it under lock.
func (j *job) execute(lock heldLock, c supervise.Command) supervise.Result {
	c.Path, c.Args, c.Env, c.Grace = j.path, j.argv, append(childEnv(os.Environ(), lock), c.Env...), j.grace
	c.Headroom = j.options.KeepaliveInterval
	c.Renewed, c.Logf, c.Explain = j.renewed, j.stderr.Printf, exit.Message
	if grant, fenced := lock.(*holdfast.Grant); fenced && j.shareSession {
		proof, err := j.conn.Server.SessionProof(grant)
		if err != nil {
			return supervise.Result{Err: err}
		}
		c.Env = append(c.Env, flags.EnvSession+"="+proof)
	}
	checkGates := j.watchGates(lock)
	explainLoss := j.followLease(lock)
	end := j.runFenced(lock, c)
	explainLoss(&end)
	checkGates(&end)
	return end
}

// nameSurvivors lists the command's processes that keep running.
func (j *job) nameSurvivors(end supervise.Result) {
	if len(end.Survivors) > 0 {
		j.stderr.Printf("processes started by the command are still running without the lock: %s", proctable.Format(end.Survivors))
	}
}

// childEnv returns env with the lock's variables in place of inherited ones.
func childEnv(env []string, lock heldLock) []string {
	values := []string{lock.Lock()}
	if grant, fenced := lock.(*holdfast.Grant); fenced {
		t := grant.Token()
		values = append(values, t.String(), output.Number(t.Number))
	}
	out := make([]string, 0, len(env)+len(values))
	for _, e := range env {
		name, _, _ := strings.Cut(e, "=")
		if name != flags.EnvSession && !slices.Contains(flags.EnvGrant, name) {
			out = append(out, e)
		}
	}
	for i, value := range values {
		out = append(out, flags.EnvGrant[i]+"="+value)
	}
	return out
}
