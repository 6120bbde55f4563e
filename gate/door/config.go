package door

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
	// DefaultBound is how long a door waits for requests to leave.
	DefaultBound = 3 * time.Second
	// MaxBound is the longest Bound.
	MaxBound = time.Hour
)

// Errors of a door, beside the refusals of package fence.
var (
	// ErrNoToken is wrapped when a request has no token at all. It wraps
	// [fence.ErrMalformed].
	ErrNoToken = fmt.Errorf("%w: no fencing token: send the one that the lock service printed, as Fencing-Token", fence.ErrMalformed)
	// ErrCannotFence is wrapped when the marks cannot be kept as a gate
	// needs it. The text says what to change.
	ErrCannotFence = errors.New("these marks cannot fence")
	// ErrClosed is returned by all doors of a [Marks] that was closed.
	ErrClosed = errors.New("the marks of the gate are closed")
)

// Config says what a door is for. Lock and Marks are required.
type Config struct {
	// Lock is the lock whose tokens the door lets in.
	Lock string
	// Marks is the memory of this process's doors.
	Marks *Marks
	// MaxRequest is the longest time in which a request may still take
	// effect after this process was killed: what runs in the process ends
	// with it, but a statement that a database has received does not. With
	// marks in PostgreSQL, also after the context of a request was cancelled.
	// Required with marks that outlive the process.
	MaxRequest time.Duration
	// Name names the gate in errors, logs and reports. Default "door".
	Name string
	// Slots is the number of permits of the lock, each with a mark of its
	// own. Default 1.
	Slots uint32
	// AllowShared accepts shared tokens: the resource bears several writers
	// of one generation.
	AllowShared bool
	// Domain is the fence domain to serve. Default: the first accepted token
	// pins it.
	Domain fence.Domain
	// Bound is how long Arm, Enter and Move wait for other requests to leave.
	// Default DefaultBound.
	Bound time.Duration
	// Verifier makes tokens of what requests offer. Default
	// [fence.Unsigned], which protects against zombies, not against liars. A
	// Verifier of package fence/sequencer takes signed tokens only.
	Verifier fence.Verifier
	// Reporter is told of every refusal. Default: nobody.
	Reporter fence.Reporter
	// Logger gets a warning a refusal. Default slog.Default().
	Logger *slog.Logger
}

func (c Config) complete() (Config, error) {
	common := gateconf.Common{Lock: c.Lock, Name: &c.Name, Slots: &c.Slots, Bound: &c.Bound, Logger: &c.Logger}
	if err := common.Complete("door", DefaultBound, MaxBound); err != nil {
		return c, err
	}
	if c.Verifier == nil {
		c.Verifier = fence.Unsigned{}
	}
	switch {
	case c.Marks == nil:
		return c, fmt.Errorf("%w: door: no Marks: want door.SQLiteMarks or door.PostgresMarks, or door.MemoryMarks in a test", fence.ErrMalformed)
	case c.MaxRequest < 0 || (c.MaxRequest == 0 && c.Marks.durable):
		return c, fmt.Errorf("%w: door: MaxRequest is %v: say how long a request may still take effect after this process was killed", fence.ErrMalformed, c.MaxRequest)
	}
	return c, nil
}

func (c Config) guard() fence.Guard {
	return fence.Guard{Gate: c.Name, Lock: c.Lock, Slots: c.Slots, Shared: c.AllowShared}
}
