package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/foreign"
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
	cmd.Flags().Var(newDuration(d, min, max), name, usage)
}

func (f *guardedFlags) register(cmd *cobra.Command) {
	durationFlag(cmd, &f.ttl, "ttl", holdfast.MinTTL, holdfast.MaxTTL, "how long the lock outlives its last renewal, 1s to 24h (default 15s)")
	durationFlag(cmd, &f.grace, "grace", time.Millisecond, 0, "time between SIGTERM and SIGKILL, at most half of --ttl (default: the smaller of 5s and ttl/3)")
	cmd.Flags().StringVar(&f.value, "value", "", "`text` to publish with the lock while it is held, at most 4096 bytes")
	cmd.Flags().StringVar(&f.label, "label", "", "who holds the lock, for people, at most 256 bytes (default: user and command)")
	boolFlag(cmd.Flags(), &f.shareSession, "share-session", "give the command "+sessionVariable+", by which it can have its token signed (holdfast sequencer), and also end the session")
	boolFlag(cmd.Flags(), &f.fencing, "require-fencing", "refuse a lock system without fencing tokens, before anything is done")
	engineFlag(cmd)
	serverFlag(cmd)
}

// splitCommand finds the lock's name and the command in the arguments.
func splitCommand(cmd *cobra.Command, args []string) (name string, argv []string, err error) {
	this := cmd.CommandPath()
	dash := cmd.ArgsLenAtDash()
	switch {
	case dash < 0 && len(args) > 1:
		return "", nil, usagef("the command must stand after '--': %s %s -- %s", this, printable(args[0]), printable(strings.Join(args[1:], " ")))
	case dash < 0 || len(args) == dash:
		return "", nil, usagef("no command: want %s NAME [flags] -- CMD [ARG…]", this)
	case dash == 0:
		return "", nil, usagef("no lock name: want %s NAME [flags] -- CMD [ARG…]", this)
	case dash > 1:
		return "", nil, usagef("%d arguments before '--', want one, the lock's name: %s NAME [flags] -- CMD [ARG…]", dash, this)
	}
	return args[0], args[dash:], checkLockName(args[0])
}

// request checks the command line as far as run and elect have it in common.
func (f *guardedFlags) request(cmd *cobra.Command, args []string) (g guarded, err error) {
	if g.name, g.argv, err = splitCommand(cmd, args); err != nil {
		return g, err
	}
	switch {
	case len(f.value) > maxValue:
		return g, usagef("--value has %d bytes: want at most %d", len(f.value), maxValue)
	case len(f.label) > holdfast.MaxLabel:
		return g, usagef("--label has %d bytes: want at most %d", len(f.label), holdfast.MaxLabel)
	case f.label != clean(f.label):
		return g, usagef("--label %q: want UTF-8 without control characters", f.label)
	}
	if g.options, g.grace, err = holdfast.RunTiming(f.ttl, f.grace); err != nil {
		return g, withCode(exitUsage, fmt.Errorf("--ttl and --grace: %w", err))
	}
	g.tlsSay = &lateSay{say: saying(cmd)}
	if g.tls, err = clientTLS(cmd, g.tlsSay.now); err != nil {
		return g, err
	}
	if g.system, err = engineOf(cmd, g.tls); err != nil {
		return g, err
	}
	if g.system != nil && f.fencing && !g.system.Fenced {
		return g, usagef("--require-fencing: %s has no fencing tokens, so nothing could refuse a late write; use etcd, ZooKeeper, PostgreSQL or 'holdfast serve', or, where a double run only costs work, leave --require-fencing out", g.system.Name)
	}
	if g.servers, err = serverList(cmd); err != nil {
		return g, err
	}
	g.shareSession = f.shareSession
	if cmd.Flags().Changed("value") {
		g.value = []byte(f.value)
	}
	if g.label = f.label; g.label == "" {
		g.label = clean(userName() + ": " + filepath.Base(g.argv[0]))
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
	return append(env, sessionVariable+"="+proof), err
}

// A dialFunc opens a connection; nil stands for the usual way.
type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// connect dials the service with the settings of the lease. renewed gets a
// value after each renewal.
func (g *guarded) connect(ctx context.Context, renewed chan<- struct{}, log slog.Handler, open dialFunc) (*cluster.Client, error) {
	client, err := cluster.Dial(ctx, g.servers, &cluster.Options{
		TTL: g.options.TTL, Margin: g.options.Margin,
		KeepaliveInterval: g.options.KeepaliveInterval, CallTimeout: g.options.CallTimeout,
		Label: g.label, Host: hostName(), Logger: slog.New(log), TLSNow: g.tls, Dialer: open, OnPulse: tellRenewals(renewed),
	})
	if err != nil {
		return nil, unreachable(g.servers, err)
	}
	return client, nil
}

// connectForeign is connect for another lock system.
func (g *guarded) connectForeign(ctx context.Context, renewed chan<- struct{}, log slog.Handler) (*foreign.Line, error) {
	o := g.options
	o.Label, o.Host, o.Logger, o.OnPulse = g.label, hostName(), slog.New(log), tellRenewals(renewed)
	line, err := g.system.Open(ctx, &o)
	if err != nil {
		return nil, foreignError(g.system, err)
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

// survivors names the processes that left the command's group, if there are.
func (w *wrapper) survivors(end commandEnd) {
	if len(end.survivors) > 0 {
		w.say("these processes left the command's group and live on, without the lock: %s", listed(end.survivors))
	}
}
