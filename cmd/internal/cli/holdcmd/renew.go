package holdcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"holdfast"
	"holdfast/cmd/internal/cli/acquisition"
	"holdfast/cmd/internal/cli/diag"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/holder"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/engine/cluster"
	"holdfast/internal/driver"
	"holdfast/internal/state/ending"
)

const renewHelp = `Renews a hold of 'holdfast lock acquire' for the length of its --for, and prints
its fencing token. Run it before each step, and stop if it fails.

` + handleHelp + `
  79       the lock was lost: expired, released, revoked, or its session was ended`

const releaseHelp = `Releases a hold of 'holdfast lock acquire'. It keeps the handle file, and is
safe to repeat.

` + handleHelp + `
  79       the hold had expired or was revoked, so a step may have run without it`

const handleHelp = `The servers are those in the handle, unless --server or HOLDFAST_SERVER names
others. Credentials are not in the handle. If HOLDFAST_TOKEN holds another token
of the same lock, the handle is refused.

Exit codes:
  0        success
  1        refused or failed; see stderr
  64       bad usage or handle file
  66       the handle file does not exist
  69       the handle's service is not reachable, or has no quorum`

func newRenew() *cobra.Command {
	cmd := &cobra.Command{Use: "renew --handle FILE", Short: "Renew a hold, and fail if it was lost", Long: renewHelp}
	return withHandle(cmd, func(ctx context.Context, client *cluster.Client, h *handle) error {
		if _, err := client.RenewDetached(ctx, h.Session, h.token); err != nil {
			return holdError(h.Lock, err)
		}
		_, err := fmt.Fprintln(cmd.OutOrStdout(), h.Token)
		return err
	})
}

func newRelease() *cobra.Command {
	cmd := &cobra.Command{Use: "release --handle FILE", Short: "Release a hold", Long: releaseHelp}
	return withHandle(cmd, func(ctx context.Context, client *cluster.Client, h *handle) error {
		// Ending a session succeeds whether or not it still exists, so ask first.
		_, err := client.RenewDetached(ctx, h.Session, h.token)
		switch err = holdError(h.Lock, err); {
		case errors.Is(err, holdfast.ErrUnavailable):
			return err
		case h.Released:
		case err == nil:
			// After the release, the file may belong to the next holder. If it is read-only,
			// a repeated release asks the service.
			_ = h.markReleased()
		case errors.Is(err, holdfast.ErrNotHeld):
			return errors.Join(fmt.Errorf("%w; %s", err, ranUnlocked), client.EndDetached(ctx, h.Session))
		case exit.Code(err) == exit.Lost:
			return explainEnd(ctx, client, h, diag.Printer(cmd))
		}
		return client.EndDetached(ctx, h.Session)
	})
}

const ranUnlocked = "the last step may have run without the lock"

// explainEnd asks the service how a hold has ended, because a copy of the handle may have released it.
func explainEnd(ctx context.Context, client *cluster.Client, h *handle, printf func(string, ...any)) error {
	history, err := client.History(ctx, h.Lock)
	if driver.KindOf(err) == driver.Unavailable {
		return err
	}
	for _, ended := range slices.Concat(history.Notable, history.Recent) {
		if ended.Grant != h.token.Number {
			continue
		}
		switch cause := ending.Cause(ended.Cause); {
		case cause == ending.Expired:
			return exit.WithCode(exit.Lost, fmt.Errorf("the hold of lock %q has expired; %s", h.Lock, ranUnlocked))
		case cause == ending.Operator || ended.Revoked:
			return exit.WithCode(exit.Lost, fmt.Errorf("the hold of lock %q was revoked; %s", h.Lock, ranUnlocked))
		}
		return nil
	}
	printf("warning: lock %q is no longer held, and the service does not show whether this hold was released or lost", h.Lock)
	return nil
}

// withHandle completes a command that reads --handle and calls the handle's service.
func withHandle(cmd *cobra.Command, call func(context.Context, *cluster.Client, *handle) error) *cobra.Command {
	path := cmd.Flags().String("handle", "", "the `file` that 'holdfast lock acquire' wrote")
	var wait time.Duration
	holder.DurationFlag(cmd, &wait, "wait", 0, 0, "keep trying for this long while the service is unreachable or has no quorum")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) == 1 && *path == "" {
			return exit.Usagef("%s takes no lock name: pass --handle with the file that 'holdfast lock acquire' wrote\n%s", cmd.CommandPath(), flags.RevokeAdvice(args[0]))
		}
		return flags.ExactArgs()(cmd, args)
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *path == "" {
			return exit.Usagef("--handle is missing: name the file that 'holdfast lock acquire' wrote")
		}
		h, err := readHandle(*path)
		if err != nil {
			return err
		}
		stderr := diag.NewAsyncWriter(cmd.ErrOrStderr())
		defer stderr.Close()
		r := &acquisition.Acquisition{Job: holder.Job{Host: holder.ThisHost()}, GivenWait: wait}
		if err := new(holder.Flags).Configure(cmd, &r.Job, stderr); err != nil {
			return err
		}
		if t, ok := holder.ExportedToken(h.Lock); ok && t != h.token {
			return exit.Usagef("--handle %q has token %d of lock %q, but HOLDFAST_TOKEN has token %d, so the file belongs to another hold; use a separate file for each pipeline run, or unset HOLDFAST_TOKEN if it is left from an earlier one",
				*path, h.token.Number, h.Lock, t.Number)
		}
		if flags.ValueOrEnv(cmd, "server") == "" {
			r.Target.Servers = h.Servers
		}
		// Another service would report the session as ended, while the lock is still held.
		domain := h.token.Domain.String()
		if r.Target.Domain != "" && r.Target.Domain != domain {
			return exit.Usagef("--%s is %.64q, but --handle %q belongs to another lock service, with domain %s", remote.DomainFlag, r.Target.Domain, *path, domain)
		}
		r.Target.Domain = domain
		r.Service = r.Target.Service()
		return r.CallWithinWait(cmd.Context(), func(ctx context.Context) error { return call(ctx, r.Conn.Server, h) })
	}
	return cmd
}
