// Package holder has what the commands that hold a lock have in common: their flags, the connection,
// the gates, the supervision of a command, and the report of a loss.
package holder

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

// MaxValue is the limit of --value in bytes. The service enforces the same.
const MaxValue = 4096

// A Job is a command to run under a lock: what run and elect have in common.
type Job struct {
	Host    Host
	Target  backend.Target
	Service backend.Service
	Conn    *backend.Conn // nil until connected

	Name         string
	Argv         []string
	path         string   // of the executable
	connection   []string // see connectionFlags
	Options      holdfast.Options
	Grace        time.Duration
	Value        []byte // to publish, or nil
	Label        string
	shareSession bool
	Gates        []gateopen.Named
	fenced       []fencedDatabase
	armedAt      time.Time    // when the arming for the present grant began
	Wait         waiting.Wait // for the lock; that of an election is endless

	allowsUnusedFence bool
	CommandSucceeded  bool // the last command has exited with 0, whatever the checks then made of it

	ServiceOutage, GateOutage Outage
	gateWaits                 []*gateWait // of fenced and gates; nil after a success

	Stderr   *diag.AsyncWriter
	renewed  chan struct{} // receives after each renewal
	renewals *renewals
}

// Flags holds the flags that run and elect share.
type Flags struct {
	TTL, Grace   time.Duration
	value, Label string
	shareSession bool
	fencing      bool
	Arm          []string
	Audience     string
	Fence        []string
	trustProxy   bool
}

// DurationFlag adds a flag for a duration; max 0 is no limit.
func DurationFlag(cmd *cobra.Command, d *time.Duration, name string, min, max time.Duration, usage string) {
	cmd.Flags().Var(flags.Duration(d, min, max), name, usage)
}

// Register adds the flags to cmd.
func (f *Flags) Register(cmd *cobra.Command) {
	DurationFlag(cmd, &f.TTL, "ttl", holdfast.MinTTL, holdfast.MaxTTL, "how long the lock stays held after its last renewal, 1s to 24h (default 15s)")
	DurationFlag(cmd, &f.Grace, "grace", time.Millisecond, 0, "time between SIGTERM and SIGKILL, at most half of --ttl (default: the smaller of 5s and ttl/3)")
	cmd.Flags().StringVar(&f.value, "value", "", "`text` to publish with the lock while it is held, at most 4096 bytes")
	cmd.Flags().StringVar(&f.Label, "label", "", "the holder's display name, at most 256 bytes (default: user and command)")
	flags.AddBool(cmd.Flags(), &f.shareSession, "share-session", "give the command "+flags.EnvSession+", which lets it get its token signed (holdfast sequencer) and end the session")
	flags.AddBool(cmd.Flags(), &f.fencing, "require-fencing", "refuse to use an engine that has no fencing tokens")
	cmd.Flags().StringArrayVar(&f.Arm, "arm", nil, "`KIND=PLACE` of a gate to arm before the command starts, as in sqlite=/srv/shop.db; fences only writes through that gate; may be repeated")
	gateopen.AddHeaderFlag(cmd)
	cmd.Flags().StringVar(&f.Audience, "audience", "", "with --arm: sign the token for the gate with this `name`")
	cmd.Flags().StringArrayVar(&f.Fence, "fence", nil, "fence the command's connections to the PostgreSQL or MySQL database whose URL is in this environment `VARIABLE`; may be repeated")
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
	return args[0], args[dash:], CheckName(args[0])
}

// CheckName validates the name of a lock that is to be acquired.
func CheckName(name string) error {
	return cmp.Or(flags.CheckLockName(name), flags.CheckPadding("the name", name))
}

// Request validates the shared flags and arguments.
func (f *Flags) Request(cmd *cobra.Command, args []string, h Host, stderr *diag.AsyncWriter) (j Job, err error) {
	j.Host = h
	if j.Name, j.Argv, err = splitCommand(cmd, args); err != nil {
		return j, err
	}
	if err := RefuseVariables(cmd); err != nil {
		return j, err
	}
	if err := f.Configure(cmd, &j, stderr); err != nil {
		return j, err
	}
	if traits := j.Service.Traits(); f.fencing && !traits.Fenced {
		return j, exit.Usagef("--require-fencing: %s has no fencing tokens, so stale writes cannot be rejected; use etcd, ZooKeeper, PostgreSQL or 'holdfast serve', or omit the flag if a duplicate run is harmless", traits.Name)
	}
	if j.allowsUnusedFence, err = BoolOrEnv(cmd, unusedFenceFlag); err != nil {
		return j, err
	}
	if j.Label == "" {
		j.Label = output.Label(remote.UserName() + ": " + filepath.Base(j.Argv[0]))
	}
	return j, nil
}

// Configure validates the settings of the session and the connection, and stores them in j.
func (f *Flags) Configure(cmd *cobra.Command, j *Job, stderr *diag.AsyncWriter) (err error) {
	switch {
	case len(f.value) > MaxValue:
		return exit.Usagef("--value has %d bytes; the limit is %d", len(f.value), MaxValue)
	case len(f.Label) > holdfast.MaxLabel:
		return exit.Usagef("--label has %d bytes; the limit is %d", len(f.Label), holdfast.MaxLabel)
	case f.Label != output.Label(f.Label):
		return exit.Usagef("--label %q must be UTF-8 without control characters", f.Label)
	}
	if j.Options, j.Grace, err = holdfast.RunTiming(f.TTL, f.Grace); err != nil {
		return exit.WithCode(exit.Usage, fmt.Errorf("--ttl and --grace: %w", err))
	}
	j.Stderr, j.renewed = stderr, make(chan struct{}, 1)
	j.renewals = new(renewals)
	if j.Target, err = backend.Select(cmd, stderr.Printf); err != nil {
		return err
	}
	j.Service, j.shareSession = j.Target.Service(), f.shareSession
	if cmd.Flags().Changed("value") {
		j.Value = []byte(f.value)
	}
	j.Label, j.connection = f.Label, connectionFlags(cmd)
	return nil
}

// Connect completes s with the job's session, and sets j.conn. It waits, within --wait, for a
// restore of the engine's tables. retry says whether a later attempt could succeed.
func (j *Job) Connect(ctx context.Context, s backend.Settings) (retry bool, err error) {
	s.Session = j.Options
	s.Session.Label, s.Session.Host, s.Session.OnPulse = j.Label, j.Host.Name, j.onKeepalive
	for announced := false; ; announced = true {
		j.Conn, retry, err = j.Service.Connect(ctx, s)
		retry = j.ServiceOutage.MayEnd(err, j.Host.Now()) || retry
		late := !j.Wait.Until.IsZero() && j.Host.Now().After(j.Wait.Until)
		if !errors.Is(err, pgsetup.ErrRestoring) || late || !j.Host.Sleep(ctx, RedialPause) {
			return retry, err
		}
		if !announced {
			j.Stderr.Printf("waiting for lock %q: %s", j.Name, exit.Message(err))
		}
	}
}

// A Lock is a lock under which a command runs.
type Lock = backend.Lock

func (j *Job) onKeepalive(p holdfast.PulseInfo) {
	j.renewals.note(p, j.Host.Now())
	if p.Err == nil {
		select {
		case j.renewed <- struct{}{}:
		default:
		}
	}
}

// FindCommand checks that the command can be run here.
func (j *Job) FindCommand() (err error) {
	if err = supervise.Supported(); err == nil {
		j.path, err = supervise.LookPath(j.Argv[0])
	}
	if err == nil {
		return nil
	}
	advice := ""
	if _, missing := os.Stat(j.Argv[0]); missing != nil && strings.ContainsAny(j.Argv[0], " \t\n|&;<>$=") {
		advice = "\nholdfast starts no shell; for shell syntax, use: -- sh -c " + output.ShellQuote(strings.Join(j.Argv, " "))
	}
	return StartError(fmt.Errorf("%w; nothing was acquired%s", err, advice))
}

// StartError adds the exit code to the error of a command that never started.
func StartError(err error) error {
	if e, ok := errors.AsType[*supervise.ExecError](err); ok {
		return exit.WithCode(e.Code, err)
	}
	return exit.WithCode(exit.Failure, err)
}

// Execute completes c with the job's settings and runs it under lock.
func (j *Job) Execute(lock Lock, c supervise.Command) supervise.Result {
	c.Path, c.Args, c.Env, c.Grace = j.path, j.Argv, append(childEnv(os.Environ(), lock), c.Env...), j.Grace
	c.Headroom = j.Options.KeepaliveInterval
	c.Renewed, c.Logf, c.Explain = j.renewed, j.Stderr.Printf, exit.Message
	if grant, fenced := lock.(*holdfast.Grant); fenced && j.shareSession {
		proof, err := j.Conn.Server.SessionProof(grant)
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

// NameSurvivors lists the command's processes that keep running.
func (j *Job) NameSurvivors(end supervise.Result) {
	if len(end.Survivors) > 0 {
		j.Stderr.Printf("processes started by the command are still running without the lock: %s", proctable.Format(end.Survivors))
	}
}

// childEnv returns env with the lock's variables in place of inherited ones.
func childEnv(env []string, lock Lock) []string {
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

// KeepUsualPace renews a long lease as often as a default one, because a holder learns of a revoke
// and of --max-hold from its renewals.
func (j *Job) KeepUsualPace() {
	usual, _, _ := holdfast.RunTiming(0, 0) // the defaults are valid
	j.Options.KeepaliveInterval = min(j.Options.KeepaliveInterval, usual.KeepaliveInterval)
	j.Options.CallTimeout = j.Options.KeepaliveInterval
}
