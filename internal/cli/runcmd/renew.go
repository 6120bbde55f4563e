package runcmd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/spf13/cobra"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/cli/diag"
	"holdfast/internal/cli/exit"
	"holdfast/internal/cli/flags"
	"holdfast/internal/cli/remote"
)

const renewHelp = `Renews a hold of 'holdfast lock acquire' for the length of its --for, and prints
its fencing token. Run it before each step, and stop if it fails.

` + handleHelp + `
  79       the lock was lost: expired, released, revoked, or its session was ended`

const releaseHelp = `Releases a hold of 'holdfast lock acquire'. It also succeeds if the hold has ended
already, and it keeps the handle file, so it is safe to repeat.

` + handleHelp

const handleHelp = `The servers are those in the handle, unless --server or HOLDFAST_SERVER names
others. Credentials are not in the handle.

Exit codes:
  0        success
  1        refused or failed; see stderr
  64       bad usage or handle file
  66       the handle file does not exist
  69       the handle's service is not reachable`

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
		return client.EndDetached(ctx, h.Session)
	})
}

// withHandle completes a command that reads --handle and calls the handle's service.
func withHandle(cmd *cobra.Command, call func(context.Context, *cluster.Client, *handle) error) *cobra.Command {
	path := cmd.Flags().String("handle", "", "the `file` that 'holdfast lock acquire' wrote")
	cmd.Args = flags.ExactArgs()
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
		var j job
		if err := new(jobFlags).configure(cmd, &j, stderr); err != nil {
			return err
		}
		if flags.ValueOrEnv(cmd, "server") == "" {
			j.servers = h.Servers
		}
		// Another service would report the session as ended, while the lock is still held.
		j.domain = h.token.Domain.String()
		client, err := j.connect(cmd.Context(), slog.DiscardHandler, nil)
		if err != nil {
			return err
		}
		defer remote.Close(client)
		if err = call(cmd.Context(), client, h); errors.Is(err, holdfast.ErrUnavailable) {
			return remote.Unreachable(j.servers, err)
		}
		return err
	}
	return cmd
}
