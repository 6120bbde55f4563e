//go:build !linux && !darwin

package croncmd

import (
	"context"

	"holdfast/cmd/internal/cli/supervise"
)

// children starts nothing on this system.
type children struct{ args, command []string }

func watchSignals(ctx context.Context, _ func(string, ...any)) (context.Context, *children) {
	return ctx, new(children)
}

func (*children) close() {}

func (*children) run(context.Context, start) result { return result{err: supervise.Supported()} }
