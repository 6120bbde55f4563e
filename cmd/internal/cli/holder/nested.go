package holder

import (
	"context"
	"fmt"
	"os"
	"slices"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/supervise"
	"holdfast/fence"
	"holdfast/internal/base/input"
)

// CheckNested refuses to wait for a lock that cannot be granted until this process
// exits, because an enclosing run, elect or pipeline holds it. If the wait is bounded, or
// the engine cannot tell who holds the lock, it only warns, unless key is the enclosing run's.
func (j *Job) CheckNested(ctx context.Context, key string, shared, bounded bool) error {
	var outer []string
	for _, env := range supervise.Enclosing() {
		if slices.Contains(env, "HOLDFAST_LOCK="+j.Name) {
			outer = append(outer, env...)
		}
	}
	knowsHolders := j.Service.Traits().Inspects
	holder := "the holdfast command that started this one"
	// A pipeline exports only the token. A process that also has HOLDFAST_LOCK, but no
	// enclosing run, has left that run and may wait for it.
	if t, ok := ExportedToken(j.Name); ok && outer == nil && knowsHolders && os.Getenv("HOLDFAST_LOCK") != j.Name {
		holder, outer = "this pipeline (HOLDFAST_TOKEN)", []string{"HOLDFAST_TOKEN=" + t.String()}
	}
	if outer == nil || knowsHolders && !j.blockedBy(ctx, outer, shared) {
		return nil
	}
	problem := fmt.Sprintf("lock %q is held by %s, and locks are not reentrant", j.Name, holder)
	const advice = "remove one of the nested calls, or give them different locks"
	if (bounded || !knowsHolders) && key != "" && slices.Contains(outer, "HOLDFAST_ONCE_FOR="+key) {
		// It would await its own outcome. After a skip, the enclosing run would record a success for work that nobody did.
		return exit.WithCode(exit.Conflict, fmt.Errorf("%s; %s", problem, advice))
	}
	if bounded || !knowsHolders {
		j.Stderr.Printf("warning: %s", problem)
		return nil
	}
	return exit.Usagef("%s; %s", problem, advice)
}

// ExportedToken returns the token in HOLDFAST_TOKEN, if it is one of the named lock.
func ExportedToken(lock string) (fence.Token, bool) {
	t, err := fence.ParseToken(input.Getenv("HOLDFAST_TOKEN"))
	return t, err == nil && t.Lock == lock
}

// blockedBy reports whether the grants whose tokens are in env leave no room for another.
func (j *Job) blockedBy(ctx context.Context, env []string, shared bool) bool {
	ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	l, err := j.Conn.Inspect(ctx, j.Name)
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
