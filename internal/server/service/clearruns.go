package service

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"holdfast/internal/state/core"
	"holdfast/internal/state/policy"
)

const (
	// clearFor is how long one call keeps clearing. A call for each command would push
	// all other records out of the audit.
	clearFor = 2 * time.Second
	// A command names at most this many jobs, with about this many keys.
	clearJobs, clearKeys = 500, 10_000
)

// ClearRuns forgets the old runs under a prefix, for an operator. It begins at the name from.
// If next is not empty, the caller continues there.
func (c *Call) ClearRuns(ctx context.Context, prefix, from string, olderThan time.Duration, by string) (cleared uint64, next string, err error) {
	op := &operation{call: "clear-runs", lock: prefix, by: by, on: fmt.Sprintf("runs older than %v under %q", olderThan, Clip(prefix))}
	names, start := policy.Prefix(prefix), time.Now()
	err = c.operate(ctx, op, func() error {
		err := cmp.Or(
			require(prefix != "", "prefix is empty"), checkPrefix(prefix), checkDuration("older_than_ms", olderThan, core.MaxPeriod),
			c.check(func(who *policy.Identity) string {
				return unless(who.Locks[policy.Operate].Covers(names), "the operate right on every lock that starts with "+quote(prefix))
			}),
		)
		if err == nil {
			err = c.s.begin(ctx, op)
		}
		next = max(from, prefix)
		for more := err == nil; more; more = err == nil && next != "" && time.Since(start) < clearFor {
			var n uint64
			n, next, err = c.s.clearBatch(ctx, next, names.To, olderThan, op.by)
			cleared += n
		}
		op.on += fmt.Sprintf(": %d cleared", cleared)
		if cleared == 0 {
			c.s.markUnchanged(op)
		} else if err != nil {
			return unknownEffect(err)
		}
		return err
	})
	return cleared, next, err
}

// clearBatch proposes one command for the first jobs in a range of names.
func (s *Service) clearBatch(ctx context.Context, from, to string, olderThan time.Duration, by string) (cleared uint64, next string, err error) {
	state, _, err := s.snapshot(ctx, false)
	if err != nil {
		return 0, "", err
	}
	cmd, keys := core.ClearRuns{OlderThan: olderThan, By: by}, 0
	for j := range state.Jobs(from, to) {
		if len(cmd.Locks) == clearJobs || keys >= clearKeys {
			next = j.Lock
			break
		}
		cmd.Locks, keys = append(cmd.Locks, j.Lock), keys+j.Keys
	}
	res, err := s.do(ctx, cmd)
	if res.Number >= core.MaxForgotten {
		next = from // these jobs may have more
	}
	return res.Number, next, err
}
