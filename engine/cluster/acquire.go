package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast"
	"holdfast/engine/cluster/internal/mux"
	"holdfast/internal/client/runs"
	"holdfast/internal/runoption"
	"holdfast/wire"
	"holdfast/wire/holdfastv1"
)

// AcquireOptions selects features specific to the Holdfast service. The zero value
// waits for an exclusive lock.
type AcquireOptions struct {
	// Try returns [holdfast.ErrBusy] instead of waiting.
	Try bool
	// Shared acquires the lock in shared mode.
	Shared bool
	// Limit is the number of semaphore permits. Each permit has its own slot and its own
	// mark at the gate; 0 and 1 mean a plain lock. All holders and waiters must use the
	// same Limit. It cannot be combined with Shared.
	Limit uint32
	// Value is published with the grant, for [Client.Get] and watchers, and
	// removed when the grant ends; nil for none. At most 4096 bytes.
	Value []byte
	// LockDelay keeps the lock closed for this long if the grant ends without the
	// holder's confirmation, by expiry or immediate revocation.
	LockDelay time.Duration
	// OncePer closes the lock for 0.9 × OncePer from the time of the grant, whether or
	// not the work succeeds. Other requests, including queued ones, fail with
	// [holdfast.ErrClosed].
	OncePer time.Duration
	// RetryFailed, with OncePer or OnceFor, lets the work run again unless its
	// release reports success (no [holdfast.Failed]).
	RetryFailed bool
	// MaxHold revokes the grant after this long.
	MaxHold time.Duration
	// OnceFor names one occurrence of a job, such as a date, in at most 128 bytes with
	// the characters of a lock name. A key that has run is refused with
	// [holdfast.ErrClosed], and [RunOf] describes that run. The release records the
	// outcome, which is a success unless it has [holdfast.Failed]. An acquire that fails,
	// for example at a gate, leaves the key unused, and so does a caller that dies before
	// the acquire returns.
	//
	// It cannot be combined with OncePer, Shared or Limit. Until every member of the
	// cluster supports it, the acquire fails with [holdfast.ErrUnsupported].
	OnceFor string
	// Remember is how long the service remembers the run of OnceFor after its end, from
	// 1 s to 400 days. The default is 45 days. A forgotten key runs again.
	Remember time.Duration
}

// Acquire acquires a lock with this service's options, through the client's
// locker: leases, gates, losses and errors are as described at
// [holdfast.FencedLocker.Acquire].
func (c *Client) Acquire(ctx context.Context, name string, o AcquireOptions, opts ...holdfast.AcquireOption) (*holdfast.Grant, error) {
	op := "acquire"
	if o.Try {
		op = "try"
	}
	if err := o.check(); err != nil {
		return nil, &holdfast.Error{Op: op, Lock: name, Kind: holdfast.ErrInvalid, Err: err}
	}
	o.Value = bytes.Clone(o.Value) // the request may be sent again later
	x := newExtension(o)
	opts = slices.DeleteFunc(slices.Clone(opts), func(opt holdfast.AcquireOption) bool {
		run, ok := opt.(runoption.Option)
		if ok {
			x.run = run.Request
		}
		return ok
	})
	opts = append(opts, holdfast.WithExtension(x))
	if o.Try {
		return c.locker.TryAcquire(ctx, name, opts...)
	}
	return c.locker.Acquire(ctx, name, opts...)
}

// Option converts the options for use with this engine's portable locker, for example
// in an adaptor or elect.Options.Acquire. It rejects invalid options and Try; use
// TryAcquire instead.
func (o AcquireOptions) Option() (holdfast.HoldOption, error) {
	err := o.check()
	if o.Try {
		err = errors.New("option Try: call the locker's TryAcquire instead")
	}
	if err != nil {
		return nil, &holdfast.Error{Op: "acquire", Kind: holdfast.ErrInvalid, Err: err}
	}
	o.Value = bytes.Clone(o.Value)
	return holdfast.WithExtension(newExtension(o)), nil
}

// maxValue is the longest value of a lock, in bytes (docs/reference/api.md).
const maxValue = 4096

// check refuses what makes no sense together, where the client can say it
// better than the service, and what no frame could carry: that would break the
// stream, again and again, on which all sessions of the client are kept alive.
// The service checks everything.
func (o *AcquireOptions) check() error {
	for _, d := range []struct {
		name  string
		value time.Duration
	}{{"LockDelay", o.LockDelay}, {"OncePer", o.OncePer}, {"MaxHold", o.MaxHold}} {
		if d.value < 0 || (d.value > 0 && d.value < time.Millisecond) {
			return fmt.Errorf("%s %v: want 0, or at least 1ms", d.name, d.value)
		}
	}
	switch {
	case len(o.Value) > maxValue:
		return fmt.Errorf("value of %d bytes: at most %d are allowed", len(o.Value), maxValue)
	case o.Shared && o.Limit > 1:
		return fmt.Errorf("option Shared with Limit %d: a lock with permits has no shared holders; choose one", o.Limit)
	case o.RetryFailed && o.OncePer == 0 && o.OnceFor == "":
		return fmt.Errorf("option RetryFailed without OncePer or OnceFor: set a period or a key")
	}
	return o.checkRun()
}

// extension carries AcquireOptions through the portable locker.
type extension struct {
	o   AcquireOptions
	run *runs.Request // nil without a key
}

func newExtension(o AcquireOptions) *extension {
	if o.OnceFor == "" {
		return &extension{o: o}
	}
	return &extension{o, &runs.Request{Key: o.OnceFor, RetryFailed: o.RetryFailed, Remember: o.Remember}}
}

// Engine implements driver.Extension.
func (*extension) Engine() string { return mux.EngineName }

// CheckSetMember implements driver.SetExtension.
func (x *extension) CheckSetMember() error {
	if x.o.OncePer > 0 {
		return errors.New("option OncePer in a lock set: a set that fails would use up the period; acquire this lock by itself")
	}
	if x.run != nil {
		return x.run.CheckSetMember()
	}
	return nil
}

// LockDelay tells the locker how long to keep others out if it gives up the grant without
// its owner.
func (x *extension) LockDelay() time.Duration { return x.o.LockDelay }

// HasValue tells the locker not to try the lock ahead of its turn in a set.
func (x *extension) HasValue() bool { return x.o.Value != nil }

// RunRequest implements [runs.Extension].
func (x *extension) RunRequest() *runs.Request { return x.run }

// RecordsOutcome tells the locker that the release decides whether the work runs again.
func (x *extension) RecordsOutcome() bool { return x.run != nil || x.o.RetryFailed }

// Apply implements [mux.Extension]. Durations are rounded up to the wire's
// milliseconds.
func (x *extension) Apply(m *holdfastv1.AcquireRequest) {
	m.Shared = x.o.Shared
	m.Limit = x.o.Limit
	if x.o.Value != nil {
		m.Value = x.o.Value
	}
	m.LockDelayMs = wire.MillisUp(x.o.LockDelay)
	m.OncePerMs = wire.MillisUp(x.o.OncePer)
	m.RetryFailed = x.o.RetryFailed
	m.MaxHoldMs = wire.MillisUp(x.o.MaxHold)
	if r := x.run; r != nil {
		m.OnceFor, m.RememberMs, m.AwaitOutcome, m.Schedule = &r.Key, wire.MillisUp(r.Remember), r.AwaitOutcome, r.Schedule
	}
}
