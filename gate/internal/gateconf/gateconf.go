// Package gateconf completes and validates the settings that all gates share.
package gateconf

import (
	"cmp"
	"fmt"
	"log/slog"
	"os"
	"time"

	"holdfast/fence"
)

// Common points to the shared fields of a gate's Config.
type Common struct {
	Lock   string
	Name   *string
	Slots  *uint32
	Bound  *time.Duration
	Logger **slog.Logger
}

// Complete fills in defaults and validates the result. pkg is the default name
// and the prefix of errors, which wrap [fence.ErrMalformed].
func (c Common) Complete(pkg string, defaultBound, maxBound time.Duration) error {
	*c.Name = cmp.Or(*c.Name, pkg)
	*c.Slots = max(*c.Slots, 1)
	*c.Bound = cmp.Or(*c.Bound, defaultBound)
	*c.Logger = cmp.Or(*c.Logger, slog.Default())
	if *c.Bound < time.Millisecond || *c.Bound > maxBound {
		return fmt.Errorf("%w: %s: Bound is %v: want 1ms – %v, or 0 for %v", fence.ErrMalformed, pkg, *c.Bound, maxBound, defaultBound)
	}
	if err := (fence.Guard{Gate: *c.Name, Lock: c.Lock}).Validate(); err != nil {
		return fmt.Errorf("%s: %w", pkg, err)
	}
	return nil
}

// ProcessName identifies this process in the marks that it raises.
func ProcessName() string {
	host, err := os.Hostname()
	if err != nil {
		host = "unknown host"
	}
	return fmt.Sprintf("process %d on %s", os.Getpid(), host)
}
