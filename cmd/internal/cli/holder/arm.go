package holder

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/fence"
)

// NotStarted is the consequence of a failure to arm under run and elect.
const NotStarted = "the command was not started"

// OpenGates opens or creates the gates of --arm and --fence, so that a mistake is reported
// before the lock is acquired.
func (j *Job) OpenGates(ctx context.Context, cmd *cobra.Command, f *Flags, permits int) (closeGates func(), err error) {
	c := gateopen.Config{Lock: j.Name, Slots: uint32(permits), Create: true}
	traits := j.Service.Traits()
	switch {
	case len(f.Arm) > 0 && !traits.Fenced:
		return nil, exit.Usagef("--arm: %s has no fencing tokens to arm a gate with", traits.Name)
	case f.Audience != "" && (len(f.Arm) == 0 || !traits.Signs):
		return nil, exit.Usagef("--audience needs --arm and a Holdfast server, which signs the token")
	case f.Audience != "" && !slices.ContainsFunc(f.Arm, func(spec string) bool { return strings.HasPrefix(spec, "http=") }):
		return nil, exit.Usagef("--audience needs --arm http=PLACE: other kinds of gate take no signed token")
	case f.Audience != "":
		c.Sign = func(ctx context.Context, t fence.Token) (string, error) {
			return j.Conn.Server.Signer(f.Audience)(ctx, t)
		}
	}
	var closeArmed func()
	if err = j.openFenced(ctx, f, c); err == nil {
		j.Gates, closeArmed, err = gateopen.OpenSpecs(ctx, cmd, f.Arm, c)
	}
	if err != nil {
		j.closeFenced()
		if exit.Code(err) != exit.Usage {
			err = exit.WithCode(exit.Failure, err)
		}
		return nil, fmt.Errorf("%w; nothing was acquired", err)
	}
	for _, g := range j.Gates {
		if cmd.Flags().Lookup("fence") != nil && g.LacksGuard(ctx) {
			j.Stderr.Printf("warning: --arm %s does not fence an unedited program, because this user sees no guarded table in that database; --fence does", g.Name)
		}
	}
	return func() { closeArmed(); j.closeFenced() }, nil
}

// Arm arms the gates in order. It gives up when ctx ends or the lock is lost. An error ends with
// its consequence, and wraps a [GiveBackError] if the caller should ask for the lock again.
func (j *Job) Arm(ctx context.Context, lock Lock, p ArmPolicy) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(lock.Context(), cancel)()
	failed := func(flag, name string, err error) error {
		return fmt.Errorf("%s %s: %w; %s", flag, name, cmp.Or(exit.Explain(context.Cause(lock.Context())), err), p.Consequence)
	}
	j.armedAt = time.Now()
	if j.gateWaits == nil {
		j.gateWaits = make([]*gateWait, len(j.fenced)+len(j.Gates))
	}
	for i, d := range j.fenced {
		if err := j.armGate(ctx, lock.(*holdfast.Grant), p, i, d, gateopen.MarkOutage); err != nil {
			return failed("--fence", d.variable, err)
		}
	}
	for i, g := range j.Gates {
		if err := j.armGate(ctx, lock.(*holdfast.Grant), p, len(j.fenced)+i, g.Gate, g.MarkOutage); err != nil {
			return failed(g.Flag, g.Name, err)
		}
	}
	j.GateOutage, j.gateWaits = Outage{}, nil
	return nil
}
