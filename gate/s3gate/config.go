package s3gate

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"holdfast/fence"
	"holdfast/gate/internal/gateconf"
)

// Defaults and limits of a [Config].
const (
	// DefaultBound is how long a call waits for the store and for others.
	DefaultBound = 5 * time.Second
	// MaxBound is the longest Bound.
	MaxBound = time.Hour
	// MaxKey is the longest key of a guarded object, in bytes: the keys of
	// the start-up probe are longer.
	MaxKey = 900
)

// Errors of a gate, beside the refusals of package fence. After any error of
// Do the payload is as it was, except after ErrOutcomeUnknown.
var (
	// ErrCannotFence is wrapped by New when the store ignores preconditions,
	// or does not check and write in one step. The text says which.
	ErrCannotFence = errors.New("this store cannot fence")
	// ErrChanged is wrapped when the payload was replaced, with the same
	// token, since the function of Do asked for the old one. Call Do again.
	ErrChanged = errors.New("the object changed since it was read")
	// ErrUpdateClosed is returned by an Update after its function ended.
	ErrUpdateClosed = errors.New("update used after its function returned")
	// ErrOutcomeUnknown is wrapped when the store did not say within
	// Config.Bound whether it has written. The write may still take effect,
	// until somebody changes the object or arms the gate.
	ErrOutcomeUnknown = errors.New("it is not known whether this was written")
)

// Config says what a gate is for. Store, Key and Lock are required.
type Config struct {
	// Store is the bucket; see packages miniostore and awsstore.
	Store Store
	// Key names the object to guard. If there is none, New makes it, without
	// a payload.
	Key string
	// Adopt lets New take over an object that is no envelope yet: what it
	// holds becomes the payload. All its readers must know envelopes by then.
	Adopt bool
	// Lock is the lock whose tokens the gate accepts. An object is guarded
	// for one lock only.
	Lock string
	// Name names the gate in errors, logs and reports. Default "s3gate".
	Name string
	// Slots is the number of permits of the lock, each with a mark of its
	// own. Default 1.
	Slots uint32
	// AllowShared accepts shared tokens: the object bears several writers of
	// one generation.
	AllowShared bool
	// Domain is the fence domain to serve. Default: the first accepted token
	// pins it.
	Domain fence.Domain
	// Bound is how long Arm, Do and Move wait for an answer of the store that
	// settles them. Reading and writing the object have one bound each, which
	// restarts for every 256 KiB transferred. Keep it below the time in which a
	// lease must be handed on. Default DefaultBound.
	Bound time.Duration
	// Reporter is told of every refusal. Default: nobody.
	Reporter fence.Reporter
	// Logger gets a warning a refusal. Default slog.Default().
	Logger *slog.Logger
}

func (c Config) complete() (Config, error) {
	common := gateconf.Common{Lock: c.Lock, Name: &c.Name, Slots: &c.Slots, Bound: &c.Bound, Logger: &c.Logger}
	if err := common.Complete("s3gate", DefaultBound, MaxBound); err != nil {
		return c, err
	}
	switch {
	case c.Store == nil:
		return c, fmt.Errorf("%w: s3gate: no Store", fence.ErrMalformed)
	case c.Key == "" || len(c.Key) > MaxKey:
		return c, fmt.Errorf("%w: s3gate: Key has %d bytes: want 1–%d", fence.ErrMalformed, len(c.Key), MaxKey)
	}
	return c, nil
}
