package runcmd

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/cli/diag"
	"holdfast/internal/cli/exit"
	"holdfast/internal/cli/flags"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/remote"
	"holdfast/internal/foreign"
	"holdfast/internal/supervise"
)

// A guarded is a command that is run under a lock, as run and elect ask for it.
type guarded struct {
	name    string
	argv    []string
	servers string
	tls     func() *tls.Config // nil: without TLS
	tlsSay  *lateSay           // what tls says
	system  *foreign.System    // nil: our own server
	options holdfast.Options   // of the lease
	grace   time.Duration
	value   []byte // to publish; nil for none
	label   string
	// shareSession puts the session's proof into the command's environment.
	shareSession bool
}

// guardedFlags are the flags that run and elect have in common, as they stand
// on the command line.
type guardedFlags struct {
	ttl, grace   time.Duration
	value, label string
	shareSession bool
	fencing      bool
}

// durationFlag adds a flag for a duration; max 0 is no limit.
func durationFlag(cmd *cobra.Command, d *time.Duration, name string, min, max time.Duration, usage string) {
	cmd.Flags().Var(flags.Duration(d, min, max), name, usage)
}

func (f *guardedFlags) register(cmd *cobra.Command) {
	durationFlag(cmd, &f.ttl, "ttl", holdfast.MinTTL, holdfast.MaxTTL, "how long the lock outlives its last renewal, 1s to 24h (default 15s)")
	durationFlag(cmd, &f.grace, "grace", time.Millisecond, 0, "time between SIGTERM and SIGKILL, at most half of --ttl (default: the smaller of 5s and ttl/3)")
	cmd.Flags().StringVar(&f.value, "value", "", "`text` to publish with the lock while it is held, at most 4096 bytes")
	cmd.Flags().StringVar(&f.label, "label", "", "who holds the lock, for people, at most 256 bytes (default: user and command)")
	flags.AddBool(cmd.Flags(), &f.shareSession, "share-session", "give the command "+flags.EnvSession+", by which it can have its token signed (holdfast sequencer), and also end the session")
	flags.AddBool(cmd.Flags(), &f.fencing, "require-fencing", "refuse a lock system without fencing tokens, before anything is done")
	remote.AddEngineFlag(cmd)
	remote.AddServerFlags(cmd)
}

// splitCommand finds the lock's name and the command in the arguments.
func splitCommand(cmd *cobra.Command, args []string) (name string, argv []string, err error) {
	this := cmd.CommandPath()
	dash := cmd.ArgsLenAtDash()
	switch {
	case dash < 0 && len(args) > 1:
		return "", nil, exit.Usagef("the command must stand after '--': %s %s -- %s", this, output.Printable(args[0]), output.Printable(strings.Join(args[1:], " ")))
	case dash < 0 || len(args) == dash:
		return "", nil, exit.Usagef("no command: want %s NAME [flags] -- CMD [ARG…]", this)
	case dash == 0:
		return "", nil, exit.Usagef("no lock name: want %s NAME [flags] -- CMD [ARG…]", this)
	case dash > 1:
		return "", nil, exit.Usagef("%d arguments before '--', want one, the lock's name: %s NAME [flags] -- CMD [ARG…]", dash, this)
	}
	return args[0], args[dash:], flags.CheckLockName(args[0])
}

// request checks the command line as far as run and elect have it in common.
func (f *guardedFlags) request(cmd *cobra.Command, args []string) (g guarded, err error) {
	if g.name, g.argv, err = splitCommand(cmd, args); err != nil {
		return g, err
	}
	switch {
	case len(f.value) > maxValue:
		return g, exit.Usagef("--value has %d bytes: want at most %d", len(f.value), maxValue)
	case len(f.label) > holdfast.MaxLabel:
		return g, exit.Usagef("--label has %d bytes: want at most %d", len(f.label), holdfast.MaxLabel)
	case f.label != output.Label(f.label):
		return g, exit.Usagef("--label %q: want UTF-8 without control characters", f.label)
	}
	if g.options, g.grace, err = holdfast.RunTiming(f.ttl, f.grace); err != nil {
		return g, exit.WithCode(exit.Usage, fmt.Errorf("--ttl and --grace: %w", err))
	}
	g.tlsSay = &lateSay{say: diag.Printer(cmd)}
	if g.tls, err = remote.TLSConfig(cmd, g.tlsSay.now); err != nil {
		return g, err
	}
	if g.system, err = remote.Engine(cmd, g.tls); err != nil {
		return g, err
	}
	if g.system != nil && f.fencing && !g.system.Fenced {
		return g, exit.Usagef("--require-fencing: %s has no fencing tokens, so nothing could refuse a late write; use etcd, ZooKeeper, PostgreSQL or 'holdfast serve', or, where a double run only costs work, leave --require-fencing out", g.system.Name)
	}
	if g.servers, err = remote.Servers(cmd); err != nil {
		return g, err
	}
	g.shareSession = f.shareSession
	if cmd.Flags().Changed("value") {
		g.value = []byte(f.value)
	}
	if g.label = f.label; g.label == "" {
		g.label = output.Label(remote.UserName() + ": " + filepath.Base(g.argv[0]))
	}
	return g, nil
}

// environment is what the command gets. client is nil on another lock system.
func (g *guarded) environment(client *cluster.Client, lock heldLock) ([]string, error) {
	env := childEnv(os.Environ(), lock)
	grant, fenced := lock.(*holdfast.Grant)
	if !g.shareSession || !fenced {
		return env, nil
	}
	proof, err := client.SessionProof(grant)
	return append(env, flags.EnvSession+"="+proof), err
}

// A dialFunc opens a connection; nil stands for the usual way.
type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// connect dials the service with the settings of the lease. renewed gets a
// value after each renewal.
func (g *guarded) connect(ctx context.Context, renewed chan<- struct{}, log slog.Handler, open dialFunc) (*cluster.Client, error) {
	client, err := cluster.Dial(ctx, g.servers, &cluster.Options{
		TTL: g.options.TTL, Margin: g.options.Margin,
		KeepaliveInterval: g.options.KeepaliveInterval, CallTimeout: g.options.CallTimeout,
		Label: g.label, Host: remote.HostName(), Logger: slog.New(log), TLSNow: g.tls, Dialer: open, OnPulse: tellRenewals(renewed),
	})
	if err != nil {
		return nil, remote.Unreachable(g.servers, err)
	}
	return client, nil
}

// connectForeign is connect for another lock system.
func (g *guarded) connectForeign(ctx context.Context, renewed chan<- struct{}, log slog.Handler) (*foreign.Line, error) {
	o := g.options
	o.Label, o.Host, o.Logger, o.OnPulse = g.label, remote.HostName(), slog.New(log), tellRenewals(renewed)
	line, err := g.system.Open(ctx, &o)
	if err != nil {
		return nil, remote.EngineError(g.system, err)
	}
	return line, nil
}

func tellRenewals(renewed chan<- struct{}) func(holdfast.PulseInfo) {
	return func(p holdfast.PulseInfo) {
		if p.Err != nil {
			return
		}
		select {
		case renewed <- struct{}{}:
		default:
		}
	}
}

// lateSay speaks in one way, and from some moment on in another.
type lateSay struct {
	mu  sync.Mutex
	say func(format string, args ...any)
}

func (l *lateSay) become(say func(format string, args ...any)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.say = say
}

func (l *lateSay) now(format string, args ...any) {
	l.mu.Lock()
	say := l.say
	l.mu.Unlock()
	say(format, args...)
}

// A heldLock is a lock under which a command runs: a *holdfast.Grant, or, on a
// lock system without tokens, a *holdfast.Hold.
type heldLock interface {
	supervise.Lease
	Lock() string
	Release(ctx context.Context, opts ...holdfast.ReleaseOption) error
}
