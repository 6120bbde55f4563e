package core

import (
	"fmt"
	"log/slog"
	"time"

	"holdfast/fence"
)

// Defaults and limits of a [Config].
const (
	DefaultBound  = 3 * time.Second
	MaxBound      = time.Hour
	DefaultSchema = "holdfast"
)

// Config has the fields of sqlgate.Config that do not select an implementation.
type Config struct {
	Lock, Schema, Name string
	Slots              uint32
	AllowShared        bool
	Domain             fence.Domain
	Bound              time.Duration
	Reporter           fence.Reporter
	Logger             *slog.Logger
}

// Complete fills in the defaults and validates the result.
func (c Config) Complete() (Config, error) {
	if c.Name == "" {
		c.Name = "sqlgate"
	}
	if c.Bound == 0 {
		c.Bound = DefaultBound
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	c.Slots = max(c.Slots, 1)
	switch {
	case c.Bound < time.Millisecond || c.Bound > MaxBound:
		return c, fmt.Errorf("%w: sqlgate: Bound is %v: want 1ms – %v, or 0 for %v", fence.ErrMalformed, c.Bound, MaxBound, DefaultBound)
	}
	if err := c.Guard().Validate(); err != nil {
		return c, fmt.Errorf("sqlgate: %w", err)
	}
	return c, nil
}

// Guard returns the rules by which tokens are judged.
func (c Config) Guard() fence.Guard {
	return fence.Guard{Gate: c.Name, Lock: c.Lock, Slots: c.Slots, Shared: c.AllowShared}
}
