package locker

import (
	"fmt"

	"holdfast/internal/driver"
)

// Options collects the options of one call.
type Options struct {
	Request
	Once *driver.RunRequest // nil outside of RunOnceFor
	Err  error              // of the last invalid option
}

// Apply adds an option.
func (o *Options) Apply(opt Option) { opt.apply(o) }

// An Option is a holdfast.AcquireOption. Only this module can make one.
type Option interface{ apply(*Options) }

// A HoldOption is an [Option] that needs no token.
type HoldOption interface {
	Option
	withoutToken()
}

// OptionFunc implements [Option].
type OptionFunc func(*Options)

func (f OptionFunc) apply(o *Options) { f(o) }

// HoldOptionFunc implements [HoldOption].
type HoldOptionFunc func(*Options)

func (f HoldOptionFunc) apply(o *Options) { f(o) }
func (HoldOptionFunc) withoutToken()      {}

// WithTerms adds terms to those of the call's other options.
func WithTerms(t driver.Terms) HoldOption {
	return HoldOptionFunc(func(o *Options) { o.AddTerms(t) })
}

// AddTerms adds t to the request's terms. It is an error to set one of them twice.
func (o *Options) AddTerms(t driver.Terms) {
	merged, err := driver.MergeTerms(o.Terms, t)
	if err != nil {
		o.Err = fmt.Errorf("%w: %w", ErrInvalid, err)
		return
	}
	o.Terms = merged
}

// A Promise is a [HoldOption] that lets this module's own code, which calls a function between an
// acquire and a release, be treated like the locker's Run. It reaches no engine.
type Promise uint8

const (
	// ReportsOutcome says that the release tells whether the work has failed, however it ends.
	// Without it, a plain acquire refuses a job.
	ReportsOutcome Promise = 1 << iota
	// StopsWork says that the grant's context ends the work, and that the release follows. Close
	// waits for that, as for a function.
	StopsWork
)

func (p Promise) apply(o *Options) { o.Promises |= p }
func (Promise) withoutToken()      {}
