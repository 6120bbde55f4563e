package runcmd

import (
	"context"
	"fmt"
	"slices"

	"holdfast/engine/cluster"
	"holdfast/internal/cli/exit"
	"holdfast/internal/cli/remote"
	"holdfast/internal/cli/supervise"
)

// checkNested refuses to wait for a lock that cannot be granted until this process
// exits, because an enclosing run or elect holds it. If the wait is bounded, or the
// engine cannot tell who holds the lock, it only warns.
func (j *job) checkNested(ctx context.Context, shared, bounded bool) error {
	var outer []string
	for _, env := range supervise.Enclosing() {
		if slices.Contains(env, "HOLDFAST_LOCK="+j.name) {
			outer = append(outer, env...)
		}
	}
	if outer == nil || j.client != nil && !j.blockedBy(ctx, outer, shared) {
		return nil
	}
	problem := fmt.Sprintf("lock %q is held by the holdfast command that started this one, and locks are not reentrant", j.name)
	if bounded || j.client == nil {
		j.stderr.Printf("warning: %s", problem)
		return nil
	}
	return exit.Usagef("%s; remove one of the nested calls, or queue behind the outer one with 'holdfast run --wait'", problem)
}

// blockedBy reports whether the grants whose tokens are in env leave no room for another.
func (j *job) blockedBy(ctx context.Context, env []string, shared bool) bool {
	ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	l, err := j.client.Get(ctx, j.name, cluster.GetOptions{QueueLimit: 1})
	if err != nil {
		return false
	}
	free := int(max(l.Limit, 1))
	for _, h := range l.Holders {
		// A shared request joins shared holders only if no request is queued.
		if slices.Contains(env, "HOLDFAST_TOKEN="+h.Token.String()) && !(shared && h.Shared && l.Waiters == 0) {
			free--
		}
	}
	return free <= 0
}
