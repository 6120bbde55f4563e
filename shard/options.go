package shard

import (
	"bytes"
	"cmp"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
)

// DefaultRest is the default of Options.Rest.
const DefaultRest = 5 * time.Second

// Options configures a worker. Zero fields select the defaults.
type Options struct {
	// Value is published with each shard that this worker owns, for [Group.Owners]. It
	// is typically the worker's address, and has at most 4096 bytes. The default is the
	// host name.
	Value []byte
	// Gate, if set, returns the gate of a shard, which is armed before the shard's
	// function is called. It may be called concurrently.
	Gate func(index int) holdfast.Gate
	// Acquire holds options for the acquire of every shard. Engine-specific options are
	// not allowed.
	Acquire []holdfast.AcquireOption
	// AcquireFor, if set, returns further options for one shard, such as a
	// [holdfast.Alive] that checks only that shard's progress. It is called for each
	// acquire, and may be called concurrently.
	AcquireFor func(index int) []holdfast.AcquireOption
	// Rest is how long the worker does not request a shard that has failed on it. A
	// worker with no other shard leaves the group for that time. The time doubles with
	// each repeated failure, up to five minutes. The default is 5 s.
	Rest time.Duration
	// Logger receives moves and failures. If nil, only a gate that cannot be armed is
	// reported, to slog's default logger.
	Logger *slog.Logger
}

// withDefaults returns a validated copy of o, which may be nil.
func (o *Options) withDefaults() (Options, error) {
	var c Options
	if o != nil {
		c = *o
	}
	if c.Rest < 0 {
		return c, fmt.Errorf("%w: Rest is %v: must be above 0", holdfast.ErrInvalid, c.Rest)
	}
	c.Rest = cmp.Or(c.Rest, DefaultRest)
	c.Acquire = slices.Clone(c.Acquire)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	// A request with a value counts as a candidate, so a long wait raises no alert.
	if c.Value = bytes.Clone(c.Value); len(c.Value) == 0 {
		host, _ := os.Hostname()
		c.Value = []byte(cmp.Or(host, "worker"))
	}
	_, err := cluster.AcquireOptions{Value: c.Value}.Option()
	return c, err
}
