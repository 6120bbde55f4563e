package runcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast"
	"holdfast/fence"
	"holdfast/internal/cli/exit"
	"holdfast/internal/cli/gateopen"
)

// drainWait is how long arming waits for a previous holder's writes to finish.
const drainWait = time.Minute

// notStarted is the consequence of a failure to arm under run and elect.
const notStarted = "the command was not started"

// openGates opens or creates the gates of --arm, so that a mistake is reported
// before the lock is acquired.
func (j *job) openGates(cmd *cobra.Command, f *jobFlags, permits int) (closeGates func(), err error) {
	c := gateopen.Config{Lock: j.name, Slots: uint32(permits), Create: true}
	switch {
	case len(f.arm) > 0 && j.system != nil && !j.system.Fenced:
		return nil, exit.Usagef("--arm: %s has no fencing tokens to arm a gate with", j.system.Name)
	case f.audience != "" && (len(f.arm) == 0 || j.system != nil):
		return nil, exit.Usagef("--audience needs --arm and a Holdfast server, which signs the token")
	case f.audience != "" && !slices.ContainsFunc(f.arm, func(spec string) bool { return strings.HasPrefix(spec, "http=") }):
		return nil, exit.Usagef("--audience needs --arm http=PLACE: other kinds of gate take no signed token")
	case f.audience != "":
		c.Sign = func(ctx context.Context, t fence.Token) (string, error) { return j.client.Signer(f.audience)(ctx, t) }
	}
	if j.gates, closeGates, err = gateopen.OpenSpecs(cmd, f.arm, c); err != nil {
		if exit.Code(err) != exit.Usage {
			err = exit.WithCode(exit.Failure, err)
		}
		return nil, fmt.Errorf("%w; nothing was acquired", err)
	}
	return closeGates, nil
}

// arm arms the gates in order. It gives up when ctx ends or the lock is lost. An
// error ends with its consequence.
func (j *job) arm(ctx context.Context, lock heldLock, consequence string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(lock.Context(), cancel)()
	for _, g := range j.gates {
		if err := gateopen.Arm(ctx, g.Gate, lock.(*holdfast.Grant).Token(), drainWait); err != nil {
			err = cmp.Or(exit.Explain(context.Cause(lock.Context())), err)
			return fmt.Errorf("--arm %s: %w; %s", g.Name, err, consequence)
		}
	}
	return nil
}
