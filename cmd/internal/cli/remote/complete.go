package remote

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast/engine/cluster"
)

const (
	completionTimeout = time.Second
	maxCompletions    = 200
)

// CompleteLocks offers the names of the locks that are in use.
func CompleteLocks(cmd *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return complete(cmd, func(ctx context.Context, c *cluster.Client) (names []string) {
		for lock, err := range c.List(ctx, typed, cluster.ListOptions{AllowStale: true, PageSize: maxCompletions}) {
			if err != nil || len(names) == maxCompletions {
				break
			}
			names = append(names, lock.Name)
		}
		return names
	})
}

// CompleteMembers offers the names of the members.
func CompleteMembers(cmd *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return complete(cmd, func(ctx context.Context, c *cluster.Client) (names []string) {
		status, err := c.ClusterStatus(ctx, cluster.ClusterStatusOptions{})
		if err != nil {
			return nil
		}
		for _, m := range status.Members {
			if m.Name != "" && strings.HasPrefix(m.Name, typed) {
				names = append(names, m.Name)
			}
		}
		return names
	})
}

// complete offers nothing if the service does not answer promptly.
func complete(cmd *cobra.Command, list func(context.Context, *cluster.Client) []string) ([]cobra.Completion, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(context.Background(), completionTimeout)
	defer cancel()
	cmd.SetContext(ctx)
	client, err := Dial(cmd)
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	defer Close(client)
	return list(ctx, client), cobra.ShellCompDirectiveNoFileComp
}
