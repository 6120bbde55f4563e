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
	// MaxBound is the maximum value of Config.Bound.
	MaxBound = time.Hour
	// MaxWords is the maximum number of elements in a Command, including its name. It
	// reflects a limit of Redis scripts.
	MaxWords = 4096
)

// Errors returned by a gate, in addition to those of package fence. If Do fails,
// nothing was written, unless the error wraps ErrPartial or ErrOutcomeUnknown.
var (
	// ErrCannotFence is wrapped by New when the server's configuration is unsafe for
	// fencing. The message explains what to change.
	ErrCannotFence = errors.New("this Redis cannot fence")
	// ErrCommand is wrapped when Do rejects a command.
	ErrCommand = errors.New("command not allowed")
	// ErrForgotten is wrapped when a failover, restart or flush lowered the mark or removed
	// the gate's record. The holder must end its work and acquire the lock again. It wraps
	// [fence.ErrRecord].
	ErrForgotten = fmt.Errorf("%w: the server lost the mark", fence.ErrRecord)
	// ErrPartial is wrapped when a command failed after others had taken effect:
	// Redis rolls nothing back.
	ErrPartial = errors.New("some commands took effect")
	// ErrOutcomeUnknown is wrapped when the server did not confirm the commands within
	// Config.Bound, or before a newer token arrived. They may still take effect until a
	// newer token arms the gate.
	ErrOutcomeUnknown = errors.New("write outcome unknown")
)

// Config configures a gate. Only Lock is required.
type Config struct {
	// Lock is the lock whose tokens the gate accepts.
	Lock string
	// Key is the key of the gate's record; the gate also uses KEY:done. All writers of
	// the guarded keys must use the same Key. It must contain a hash tag (a part in
	// braces), which in Redis Cluster all guarded keys must share. Default
	// "holdfast:gate:{LOCK}".
	Key string
	// Name identifies the gate in errors, logs and reports. Default "redisgate".
	Name string
	// Slots is the lock's number of permits. Each has its own mark. Default 1.
	Slots uint32
	// AllowShared accepts shared tokens. Set it only if the data tolerates concurrent
	// writers of the same generation.
	AllowShared bool
	// Domain is the token domain to accept. By default, the first accepted token sets it.
	Domain fence.Domain
	// Bound is how long Arm, Do and Move wait for the server. Keep it below the required
	// failover time. Default DefaultBound.
	Bound time.Duration
	// Reporter, if not nil, receives every refusal.
	Reporter fence.Reporter
	// Logger receives a warning for each refusal. Default slog.Default().
	Logger *slog.Logger
}

// plain takes the braces out of a lock's name, so that the whole name is the
// hash tag.
var plain = strings.NewReplacer("%", "%25", "{", "%7B", "}", "%7D")

// DefaultKey returns the default Config.Key for a lock.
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
