// Package holdcmd implements "holdfast lock acquire", "renew" and "release".
package holdcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"holdfast"
	"holdfast/cmd/internal/cli/acquisition"
	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/diag"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/cmd/internal/cli/holder"
	"holdfast/cmd/internal/cli/interrupt"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/engine/cluster"
)

// Commands returns the subcommands of "holdfast lock" that hold a lock across the
// steps of a pipeline. Their parent must have the server flags.
func Commands() []*cobra.Command {
	return []*cobra.Command{newAcquire(), newRenew(), newRelease()}
}

const acquireHelp = `Waits for the lock NAME, prints its fencing token, and exits while the lock stays
held. No process stays behind. The hold ends with 'holdfast lock release', or
--for after the grant or the last 'holdfast lock renew'.

The handle file holds the session's secret, so its mode is 0600. Later steps may
use it from any directory or machine. An existing file is replaced only if it is
empty, or is the handle of a hold that has ended.

Nothing stops a step when the hold is lost: arm a gate where a late write would do
harm. All steps share one token, so a retried step is not fenced from its
predecessor. Leader changes can stretch an abandoned hold to twice --for.

Exit codes:
  0        the lock is held
  64       bad usage or handle file
  69       no server reachable, or no quorum
  75       not acquired: busy, not granted in time, closed, or a limit is reached
  79       the lock was lost before the command could return
  128+n    ended by signal n
  1        arming or something else failed`

type acquireFlags struct {
	holder.Flags
	acquisition.WaitFlags
	length time.Duration
	handle string
}

func newAcquire() *cobra.Command {
	f := new(acquireFlags)
	cmd := &cobra.Command{
		Use:     "acquire NAME --for DURATION --handle FILE",
		Short:   "Acquire a lock that stays held for later commands",
		Long:    acquireHelp,
		Example: `  holdfast lock acquire deploy/prod --for 30m --handle "lock-$RUN_ID.json"`,
		Args:    flags.ExactArgs("NAME"),
		RunE:    f.run,
	}
	f.WaitFlags.Register(cmd)
	holder.DurationFlag(cmd, &f.length, "for", holdfast.MinTTL, holdfast.MaxTTL, "how long the lock stays held after the grant and after each renewal, 1s to 24h")
	cmd.Flags().StringVar(&f.handle, "handle", "", "`file` to write, for 'lock renew' and 'lock release'")
	cmd.Flags().StringVar(&f.Label, "label", "", "the holder's display name, at most 256 bytes (default: user and command)")
	cmd.Flags().StringArrayVar(&f.Arm, "arm", nil, "`KIND=PLACE` of a gate to arm with the token, as in sqlite=/srv/shop.db; may be repeated")
	gateopen.AddHeaderFlag(cmd)
	cmd.Flags().StringVar(&f.Audience, "audience", "", "with --arm: sign the token for the gate with this `name`")
	return cmd
}

// request validates the command line without contacting a server.
func (f *acquireFlags) request(cmd *cobra.Command, name string, stderr *diag.AsyncWriter) (*acquisition.Acquisition, error) {
	if err := cmp.Or(holder.CheckName(name), holder.RefuseVariables(cmd), f.WaitFlags.Check(cmd)); err != nil {
		return nil, err
	}
	switch {
	case f.length == 0:
		return nil, exit.Usagef("--for is missing: say how long the lock stays held without a renewal, such as 30m")
	case f.handle == "":
		return nil, exit.Usagef("--handle is missing: name the file that later steps use to renew and release the lock")
	case flags.ValueOrEnv(cmd, "engine") != "" && !flags.Changed(cmd, "server"):
		// Otherwise this hold and a run in the same environment would not exclude each other.
		return nil, exit.Usagef("%s is set, but %s needs a Holdfast server; unset it, or give --server", flags.EnvEngine, cmd.CommandPath())
	}
	// A waiter that is killed may still be granted the lock, and keeps it for its TTL.
	f.TTL = min(f.length, holdfast.DefaultTTL)
	r := &acquisition.Acquisition{
		Job:     holder.Job{Name: name, Host: holder.ThisHost()},
		Acquire: cluster.AcquireOptions{Try: f.NoWait}, GivenWait: f.Wait, ConflictCode: exit.Conflict,
	}
	if err := f.Configure(cmd, &r.Job, stderr); err != nil {
		return nil, err
	}
	if r.Label == "" {
		r.Label = output.Label(remote.UserName() + ": lock acquire")
	}
	return r, nil
}

func (f *acquireFlags) run(cmd *cobra.Command, args []string) error {
	stderr := diag.NewAsyncWriter(cmd.ErrOrStderr())
	defer stderr.Close()
	r, err := f.request(cmd, args[0], stderr)
	if err != nil {
		return err
	}
	old, err := replaceableHandle(f.handle)
	if err != nil {
		return err
	}
	closeGates, err := r.AwaitGates(cmd, &f.Flags, 1)
	if err != nil {
		return err
	}
	defer closeGates()
	ctx, interrupted, stop := interrupt.Notify(cmd.Context())
	defer stop()
	err = r.Run(ctx, acquisition.Work{
		Check: func(ctx context.Context) error {
			if err := f.checkEnded(ctx, r.Conn.Server, old); err != nil {
				return err
			}
			return f.checkQuota(ctx, r.Conn.Server)
		},
		Use: func(ctx context.Context, lock holder.Lock, _ acquisition.HandOver) (started bool, _ error) {
			if err := f.prepare(ctx, r, lock); err != nil {
				return false, err
			}
			return true, f.detach(ctx, r, lock.(*holdfast.Grant), cmd.OutOrStdout())
		},
	})
	if s := interrupted(); s != 0 && err != nil {
		return exit.WithCode(exit.Signal+int(s), fmt.Errorf("ended by %s; the lock is not held", output.SignalName(s)))
	}
	return err
}

// prepare checks the handle file again, because another pipeline may have written it during the
// wait, and arms the gates.
func (f *acquireFlags) prepare(ctx context.Context, r *acquisition.Acquisition, lock holder.Lock) error {
	old, err := replaceableHandle(f.handle)
	if err == nil {
		err = f.checkEnded(ctx, r.Conn.Server, old)
	}
	if err != nil {
		return err
	}
	return exit.WithCode(exit.Failure, r.Arm(ctx, lock, r.ArmPolicy(lock, "the lock is not held")))
}

// detach lets the lock outlast this process. After any error, closing the client ends the session.
func (f *acquireFlags) detach(ctx context.Context, r *acquisition.Acquisition, grant *holdfast.Grant, stdout io.Writer) error {
	client := r.Conn.Server
	proof, err := client.SessionProof(grant)
	if err != nil {
		return holdError(r.Name, err)
	}
	// The file comes before the long TTL, so that a kill never leaves a long hold without it.
	h := &handle{Version: handleVersion, Lock: r.Name, Token: grant.Token().String(), Session: proof, Servers: r.Target.Servers}
	if err := h.write(f.handle); err != nil {
		return err
	}
	if err := client.Detach(ctx, grant, f.length); err != nil {
		return holdError(r.Name, err)
	}
	if _, err := fmt.Fprintln(stdout, h.Token); err != nil {
		return errors.Join(fmt.Errorf("cannot print the token: %w", err), client.EndDetached(context.WithoutCancel(ctx), proof))
	}
	return nil
}

// checkQuota refuses a --for that the service would refuse only after the wait and the grant.
func (f *acquireFlags) checkQuota(ctx context.Context, client *cluster.Client) error {
	who, err := client.WhoAmI(ctx)
	if err != nil {
		return nil // the service still enforces the quota
	}
	if limit := backend.TTLQuota(who); limit > 0 && f.length > limit {
		return exit.WithCode(exit.Conflict, fmt.Errorf("--for %v exceeds the max-ttl quota of identity %q; use --for %v or less", f.length, who.Name, limit))
	}
	return nil
}

// checkEnded refuses to replace the only means of releasing a hold.
func (f *acquireFlags) checkEnded(ctx context.Context, client *cluster.Client, old *handle) error {
	if old == nil {
		return nil
	}
	check, err := client.CheckToken(ctx, old.Token)
	switch {
	case err != nil:
		return fmt.Errorf("--handle %q: cannot tell whether its hold has ended: %w", f.handle, err)
	case check.State == cluster.TokenCurrent:
		return exit.Usagef("--handle %q still holds lock %q; use a separate file for each pipeline run", f.handle, old.Lock)
	case check.State != cluster.TokenEnded:
		return exit.Usagef("--handle %q belongs to another lock service; remove it, or use another file", f.handle)
	}
	return nil
}

// holdError gives the loss of a hold its exit code.
func holdError(name string, err error) error {
	switch {
	case errors.Is(err, holdfast.ErrSessionLost):
		return exit.WithCode(exit.Lost, fmt.Errorf("lock %q is no longer held: its hold has expired, was released, or was ended by an operator", name))
	case errors.Is(err, holdfast.ErrNotHeld):
		return exit.WithCode(exit.Lost, fmt.Errorf("lock %q was lost: %w", name, err))
	}
	return err
}
