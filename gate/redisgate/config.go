package redisgate

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"holdfast/fence"
	"holdfast/gate/internal/gateconf"
)

// Defaults and limits of a [Config].
const (
	// DefaultBound is how long a call waits for the server.
	DefaultBound = 3 * time.Second
	// MaxBound is the longest Bound.
	MaxBound = time.Hour
	// MaxWords is how many words a command may have, its name included: a
	// script cannot pass on many more.
	MaxWords = 4096
)

// Errors of a gate, beside the refusals of package fence. After any error of
// Do nothing was written, except after ErrPartial and ErrOutcomeUnknown.
var (
	// ErrCannotFence is wrapped by New when the server, as it is set up, cannot
	// fence. The text says what to change.
	ErrCannotFence = errors.New("this Redis cannot fence")
	// ErrCommand is wrapped when a command is not one that Do runs.
	ErrCommand = errors.New("command not allowed")
	// ErrForgotten is wrapped when the mark fell since Do began, or the whole
	// record is gone: a fail-over, a restart or a flush forgot it. It wraps
	// [fence.ErrRecord].
	ErrForgotten = fmt.Errorf("%w: the server forgot the mark", fence.ErrRecord)
	// ErrPartial is wrapped when a command failed after others had taken effect:
	// Redis rolls nothing back.
	ErrPartial = errors.New("some commands took effect")
	// ErrOutcomeUnknown is wrapped when the server did not say within
	// Config.Bound whether it ran the commands, or said it too late: a newer
	// token had come. They may still take effect, until the next token arms.
	ErrOutcomeUnknown = errors.New("it is not known whether this was written")
)

// Config says what a gate is for. Only Lock is required.
type Config struct {
	// Lock is the lock whose tokens the gate accepts.
	Lock string
	// Key is where the gate keeps its record; beside it is KEY:done. All
	// programs that write to the guarded keys must use the same. It has a hash
	// tag, a part in braces, which in a Redis Cluster all guarded keys must have
	// too. Default "holdfast:gate:{LOCK}".
	Key string
	// Name names the gate in errors, logs and reports. Default "redisgate".
	Name string
	// Slots is the number of permits of the lock, each with a mark of its
	// own. Default 1.
	Slots uint32
	// AllowShared accepts shared tokens: the data bears several writers of
	// one generation.
	AllowShared bool
	// Domain is the fence domain to serve. Default: the first accepted token
	// pins it.
	Domain fence.Domain
	// Bound is how long Arm, Do and Move wait for the server. Keep it below
	// the time in which a lease must be handed on. Default DefaultBound.
	Bound time.Duration
	// Reporter is told of every refusal. Default: nobody.
	Reporter fence.Reporter
	// Logger gets a warning a refusal. Default slog.Default().
	Logger *slog.Logger
}

// plain takes the braces out of a lock's name, so that the whole name is the
// hash tag.
var plain = strings.NewReplacer("%", "%25", "{", "%7B", "}", "%7D")

// DefaultKey is the Key of the gate of a lock, unless its Config has another.
func DefaultKey(lock string) string { return "holdfast:gate:{" + plain.Replace(lock) + "}" }

func (c Config) complete() (Config, error) {
	common := gateconf.Common{Lock: c.Lock, Name: &c.Name, Slots: &c.Slots, Bound: &c.Bound, Logger: &c.Logger}
	if err := common.Complete("redisgate", DefaultBound, MaxBound); err != nil {
		return c, err
	}
	if c.Key == "" {
		c.Key = DefaultKey(c.Lock)
	}
	if _, after, _ := strings.Cut(c.Key, "{"); strings.Index(after, "}") < 1 {
		return c, fmt.Errorf("%w: redisgate: Key is %q: want one with a hash tag, like %q", fence.ErrMalformed, c.Key, DefaultKey("invoices"))
	}
	return c, nil
}

func (c Config) guard() fence.Guard {
	return fence.Guard{Gate: c.Name, Lock: c.Lock, Slots: c.Slots, Shared: c.AllowShared}
}
