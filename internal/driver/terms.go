package driver

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Terms are the options of an acquire that an engine must implement or refuse. The zero value asks
// for a plain lock. The fields are described at cluster.AcquireOptions. What Value and Run refer to
// is not changed once a request has them.
type Terms struct {
	Shared    bool
	Limit     uint32
	Value     []byte
	LockDelay time.Duration
	OncePer   time.Duration
	MaxHold   time.Duration
	// RetryFailed applies to OncePer. A run has its own.
	RetryFailed bool
	// AwaitsLimit queues a request although the lock is in use with another limit, if both are above
	// 1. The locker sets it, and only after a refusal with [Error.LimitInUse]. A try ignores it.
	AwaitsLimit bool
	// Run is nil without a key.
	Run *RunRequest
}

// The names of the options, as users know them.
const (
	OptionShared    = "Shared"
	OptionLimit     = "Limit"
	OptionValue     = "Value"
	OptionLockDelay = "LockDelay"
	OptionOncePer   = "OncePer"
	OptionMaxHold   = "MaxHold"
	OptionOnceFor   = "OnceFor"
)

// IsZero reports whether no field is set.
func (t *Terms) IsZero() bool {
	hasDuration := t.LockDelay != 0 || t.OncePer != 0 || t.MaxHold != 0
	hasFlag := t.Shared || t.RetryFailed || t.AwaitsLimit
	return !hasFlag && t.Limit == 0 && t.Value == nil && !hasDuration && t.Run == nil
}

// given returns the names of the options that ask for more than a plain lock.
func (t *Terms) given() (names []string) {
	for _, option := range []struct {
		name  string
		given bool
	}{
		{OptionShared, t.Shared},
		{OptionLimit, t.Limit > 1},
		{OptionValue, t.Value != nil},
		{OptionLockDelay, t.LockDelay != 0},
		{OptionOncePer, t.OncePer != 0},
		{OptionMaxHold, t.MaxHold != 0},
		{OptionOnceFor, t.Run != nil},
	} {
		if option.given {
			names = append(names, option.name)
		}
	}
	return names
}

// MergeTerms returns the terms of two options of one acquire.
func MergeTerms(a, b Terms) (Terms, error) {
	for _, name := range a.given() {
		if slices.Contains(b.given(), name) {
			return Terms{}, fmt.Errorf("option %s given twice", name)
		}
	}
	merged := Terms{
		Shared:      a.Shared || b.Shared,
		Limit:       max(a.Limit, b.Limit),
		Value:       a.Value,
		LockDelay:   cmp.Or(a.LockDelay, b.LockDelay),
		OncePer:     cmp.Or(a.OncePer, b.OncePer),
		MaxHold:     cmp.Or(a.MaxHold, b.MaxHold),
		RetryFailed: a.RetryFailed || b.RetryFailed,
		AwaitsLimit: a.AwaitsLimit || b.AwaitsLimit,
		Run:         cmp.Or(a.Run, b.Run),
	}
	if b.Value != nil {
		merged.Value = b.Value
	}
	return merged, nil
}

// MaxValue is the longest value of a lock, in bytes (docs/reference/limits.md).
const MaxValue = 4096

// Check refuses options that contradict each other, and a value that no frame could carry. Such a
// frame would break the stream that renews all of a client's sessions. Engines check their own limits.
func (t *Terms) Check() error {
	for _, d := range []struct {
		name  string
		value time.Duration
	}{{OptionLockDelay, t.LockDelay}, {OptionOncePer, t.OncePer}, {OptionMaxHold, t.MaxHold}} {
		if d.value != 0 && d.value < time.Millisecond {
			return fmt.Errorf("%s %v: want 0, or at least 1ms", d.name, d.value)
		}
	}
	switch {
	case len(t.Value) > MaxValue:
		return fmt.Errorf("value of %d bytes: at most %d are allowed", len(t.Value), MaxValue)
	case t.Shared && t.Limit > 1:
		return fmt.Errorf("option Shared with Limit %d: a lock with permits has no shared holders; choose one", t.Limit)
	case t.RetryFailed && t.OncePer == 0:
		return errors.New("option RetryFailed without OncePer or OnceFor: set a period or a key")
	case t.Run == nil:
		return nil
	case t.OncePer > 0 || t.Shared || t.Limit > 1:
		return errors.New("option OnceFor with OncePer, Shared or Limit: a key needs a plain, exclusive lock")
	case t.Run.SkipRunning && t.Run.RetryFailed:
		return errors.New("option SkipRunning with RetryFailed, which waits to take over: choose one")
	case t.Run.Remember != 0 && t.Run.Remember < time.Second:
		return fmt.Errorf("option Remember %v: want 0, or at least 1s", t.Run.Remember)
	}
	return CheckRunKey(t.Run.Key)
}

// RecordsOutcome reports whether the release decides if the work runs again.
func (t *Terms) RecordsOutcome() bool { return t.Run != nil || t.RetryFailed }

// CheckSetMember returns why a member of a lock set cannot have these terms, or nil. A set may
// release a member unused, and then acquire it again.
func (t *Terms) CheckSetMember() error {
	switch {
	case t.OncePer > 0:
		return errors.New("option OncePer in a lock set: a set that fails would use up the period; acquire this lock by itself")
	case t.Run != nil:
		return errors.New("option OnceFor in a lock set: a set that fails could use up the key; acquire this lock by itself")
	}
	return nil
}
