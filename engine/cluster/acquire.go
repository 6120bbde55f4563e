package cluster

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"holdfast"
	"holdfast/internal/client/locker"
	"holdfast/internal/driver"
)

// AcquireOptions selects features specific to the Holdfast service. The zero value
// waits for an exclusive lock.
type AcquireOptions struct {
	// Try returns [holdfast.ErrBusy] instead of waiting.
	Try bool
	// Shared acquires the lock in shared mode.
	Shared bool
	// Limit is the number of semaphore permits. Each permit has its own slot and its own
	// mark at the gate; 0 and 1 mean a plain lock. It cannot be combined with Shared.
	//
	// All holders have the same Limit, and a call with another one fails with [holdfast.ErrLimit].
	// If both are above 1 and the call has [holdfast.WaitAtMost] or a context with a deadline, it
	// logs a warning instead, and queues until those holders have left.
	Limit uint32
	// Value is published with the grant, for [Client.Get] and watchers, and
	// removed when the grant ends; nil for none. At most 4096 bytes.
	Value []byte
	// LockDelay keeps the lock closed for this long if the grant ends without the
	// holder's confirmation, by expiry or immediate revocation.
	LockDelay time.Duration
	// OncePer closes the lock for 0.9 × OncePer from the time of the grant, whether or
	// not the work succeeds. Other requests, including queued ones, fail with
	// [holdfast.ErrClosed]. An acquire that fails, for example at a gate, leaves the
	// period unused.
	OncePer time.Duration
	// RetryFailed, with OncePer or OnceFor, lets the work run again unless it has
	// succeeded. Like OnceFor, it needs the locker's Run, and Acquire refuses it.
	RetryFailed bool
	// MaxHold revokes the grant after this long.
	MaxHold time.Duration
	// OnceFor names one occurrence of a job, such as a date, in at most 128 bytes with
	// the characters of a lock name. A key that has run is refused with
	// [holdfast.ErrClosed], and [RunOf] describes that run. An acquire that fails, for
	// example at a gate, leaves the key unused, and so does a caller that dies before
	// the work starts. Pass it to the locker's Run with [AcquireOptions.Option], because
	// Acquire cannot learn the outcome, and refuses it. [holdfast.FencedLocker.RunOnceFor]
	// is easier to use.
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
	t, err := o.terms()
	if err != nil {
		return nil, &holdfast.Error{Op: op, Lock: name, Kind: holdfast.ErrInvalid, Err: err}
	}
	opts = append(slices.Clip(opts), locker.WithTerms(t))
	if o.Try {
		return c.locker.TryAcquire(ctx, name, opts...)
	}
	return c.locker.Acquire(ctx, name, opts...)
}

// Option converts the options for use with any locker, for example in an adaptor or
// elect.Options.Acquire. Another engine refuses, by name, the fields that it does not
// support. Option rejects invalid options and Try; use TryAcquire instead.
func (o AcquireOptions) Option() (holdfast.HoldOption, error) {
	t, err := o.terms()
	if o.Try {
		err = errors.New("option Try: call the locker's TryAcquire instead")
	}
	if err != nil {
		return nil, &holdfast.Error{Op: "acquire", Kind: holdfast.ErrInvalid, Err: err}
	}
	return locker.WithTerms(t), nil
}

// terms converts and validates the options.
func (o AcquireOptions) terms() (driver.Terms, error) {
	t := driver.Terms{
		Shared: o.Shared, Limit: o.Limit, LockDelay: o.LockDelay, OncePer: o.OncePer, MaxHold: o.MaxHold,
		Value: bytes.Clone(o.Value), // the request may be sent again later
	}
	switch {
	case o.OnceFor != "":
		t.Run = &driver.RunRequest{Key: o.OnceFor, RetryFailed: o.RetryFailed, Remember: o.Remember}
	case o.Remember != 0:
		return t, errors.New("option Remember without OnceFor: set a key")
	default:
		t.RetryFailed = o.RetryFailed
	}
	return t, t.Check()
}
