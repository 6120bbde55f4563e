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
	// DefaultBound is the default time to wait for the store and other writers.
	DefaultBound = 5 * time.Second
	// MaxBound is the maximum value of Config.Bound.
	MaxBound = time.Hour
	// MaxKey is the maximum length of a guarded object's key, in bytes. It leaves space
	// for the suffixes used by the startup probe.
	MaxKey = 900
)

// Errors returned by a gate, in addition to those of package fence. If Do fails, the
// payload is unchanged, unless the error wraps ErrOutcomeUnknown.
var (
	// ErrCannotFence is wrapped by New if the store ignores preconditions or does not
	// apply them atomically.
	ErrCannotFence = errors.New("this store cannot fence")
	// ErrChanged is wrapped when another writer with the same token replaced the payload
	// after Do's callback read it. Call Do again.
	ErrChanged = errors.New("the object changed since it was read")
	// ErrUpdateClosed is returned by an Update after its function ended.
	ErrUpdateClosed = errors.New("update used after its function returned")
	// ErrOutcomeUnknown is wrapped when the store did not confirm a write within
	// Config.Bound. The write may still take effect until the object is changed or the
	// gate is armed. It also accompanies a refusal or ErrChanged after so many other writes
	// that the object cannot show whether a load balancer's copy of the put came first.
	ErrOutcomeUnknown = errors.New("write outcome unknown")
)

// Config configures a gate. Store, Key and Lock are required.
type Config struct {
	// Store is the bucket; see packages miniostore and awsstore.
	Store Store
	// Key is the object to guard. If it does not exist, New creates it without a payload.
	Key string
	// Adopt lets New convert an existing plain object to an envelope, with its content as
	// the payload. All readers must already understand envelopes. New refuses an object with
	// tags, or with its own ACL or encryption, and adopts only through miniostore or awsstore.
	Adopt bool
	// QuickProbe makes New check with one request that the store enforces If-Match, and omit
	// the test of concurrent puts. Set it only if a gate has been opened on this store before.
	QuickProbe bool
	// Lock is the lock whose tokens the gate accepts. An object is guarded
	// for one lock only.
	Lock string
	// Name identifies the gate in errors, logs and reports. Default "s3gate".
	Name string
	// Slots is the lock's number of permits. Each has its own mark. Default 1.
	Slots uint32
	// AllowShared accepts shared tokens. Set it only if the object tolerates concurrent
	// writers of the same generation.
	AllowShared bool
	// Domain is the token domain to accept. By default, the first accepted token sets it.
	Domain fence.Domain
	// Bound is how long Arm, Do and Move wait for a definite response from the store.
	// Reading and writing the object have one bound each, which restarts for every 256
	// KiB transferred. Keep it below the required failover time. Default DefaultBound.
	Bound time.Duration
	// Reporter, if not nil, receives every refusal.
	Reporter fence.Reporter
	// Logger receives a warning for each refusal. Default slog.Default().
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
