package runcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/cmd/internal/cli/output"
	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/arming"
	"holdfast/internal/mysqlsetup"
	"holdfast/internal/pgsetup"
	"holdfast/internal/sleep"
)

// drainWait is how long arming waits for a previous holder's writes to finish.
const drainWait = time.Minute

// suspectWait is how long it waits, however short --wait is, for a statement that is only suspected to be such a write.
const suspectWait = 15 * time.Second

// notStarted is the consequence of a failure to arm under run and elect.
const notStarted = "the command was not started"

// openGates opens or creates the gates of --arm and --fence, so that a mistake is reported
// before the lock is acquired.
func (j *job) openGates(ctx context.Context, cmd *cobra.Command, f *jobFlags, permits int) (closeGates func(), err error) {
	c := gateopen.Config{Lock: j.name, Slots: uint32(permits), Create: true}
	traits := j.service.Traits()
	switch {
	case len(f.arm) > 0 && !traits.Fenced:
		return nil, exit.Usagef("--arm: %s has no fencing tokens to arm a gate with", traits.Name)
	case f.audience != "" && (len(f.arm) == 0 || !traits.Signs):
		return nil, exit.Usagef("--audience needs --arm and a Holdfast server, which signs the token")
	case f.audience != "" && !slices.ContainsFunc(f.arm, func(spec string) bool { return strings.HasPrefix(spec, "http=") }):
		return nil, exit.Usagef("--audience needs --arm http=PLACE: other kinds of gate take no signed token")
	case f.audience != "":
		c.Sign = func(ctx context.Context, t fence.Token) (string, error) {
			return j.conn.Server.Signer(f.audience)(ctx, t)
		}
	}
	var closeArmed func()
	if err = j.openFenced(ctx, f, c); err == nil {
		j.gates, closeArmed, err = gateopen.OpenSpecs(ctx, cmd, f.arm, c)
	}
	if err != nil {
		j.closeFenced()
		if exit.Code(err) != exit.Usage {
			err = exit.WithCode(exit.Failure, err)
		}
		return nil, fmt.Errorf("%w; nothing was acquired", err)
	}
	for _, g := range j.gates {
		if cmd.Flags().Lookup("fence") != nil && g.LacksGuard(ctx) {
			j.stderr.Printf("warning: --arm %s does not fence an unedited program, because this user sees no guarded table in that database; --fence does", g.Name)
		}
	}
	return func() { closeArmed(); j.closeFenced() }, nil
}

// arm arms the gates in order. It gives up when ctx ends or the lock is lost. An
// error ends with its consequence.
func (j *job) arm(ctx context.Context, lock heldLock, consequence string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(lock.Context(), cancel)()
	failed := func(flag, name string, err error) error {
		return fmt.Errorf("%s %s: %w; %s", flag, name, cmp.Or(exit.Explain(context.Cause(lock.Context())), err), consequence)
	}
	j.armedAt = time.Now()
	for _, d := range j.fenced {
		if err := j.armGate(ctx, d, lock.(*holdfast.Grant).Token()); err != nil {
			return failed("--fence", d.variable, gateopen.MarkOutage(err))
		}
	}
	for _, g := range j.gates {
		if err := j.armGate(ctx, g.Gate, lock.(*holdfast.Grant).Token()); err != nil {
			return failed(g.Flag, g.Name, g.MarkOutage(err))
		}
	}
	j.gateOutage = outage{}
	return nil
}

// armGate repeats an arming while an earlier holder's work blocks it. A concurrent index
// build, a table repair or a restore may rightly take hours, so only --wait limits the wait for one.
func (j *job) armGate(ctx context.Context, g holdfast.Gate, token fence.Token) error {
	start := time.Now()
	deadline := start.Add(drainWait)
	var announced, announcedBuild bool
	httpWait := j.newHTTPWait()
	for {
		observed, reported := arming.Observe(ctx)
		err := g.Arm(observed, token)
		if reported() != arming.None {
			if httpWait.retries(ctx, reported(), err, arming.Pause) {
				continue
			}
			return err
		}
		if !errors.Is(err, fence.ErrUndrained) || ctx.Err() != nil {
			return err
		}
		obstacle := mysqlsetup.ObstacleOf(err)
		now, building := time.Now(), errors.Is(err, sqlgate.ErrIndexBuild) || errors.Is(err, pgsetup.ErrRestoring) || obstacle.IsTemporary()
		if building {
			deadline = now.Add(drainWait)
		}
		lacksPrivilege := obstacle == mysqlsetup.Denied
		expired := !j.waitUntil.IsZero() && now.After(j.waitUntil)
		blocked, ok := errors.AsType[*fence.UndrainedError](err)
		if obstacle == mysqlsetup.Suspect && now.Sub(start) < suspectWait {
			expired = false // it may as well be the application's statement, which must not cost a job its run
		}
		if now.After(deadline) || (building || lacksPrivilege) && expired {
			return err
		}
		if ok && (building && !announcedBuild || !announced && now.Sub(start) >= announceAfter) {
			j.announceEarlierHolder(blocked)
			announced, announcedBuild = true, building
		}
		sleep.For(ctx, arming.Pause)
	}
}

func (j *job) announceEarlierHolder(blocked *fence.UndrainedError) {
	j.stderr.Printf("waiting for an earlier holder of lock %q: %s", j.name, output.Printable(blocked.By))
}
