package elect

import (
	"context"
	"fmt"

	"holdfast"
)

// An EfficiencyElector is an [Elector] without fencing tokens or a [Board]. A pause
// or a failover of the lock system can produce two primaries, and resources cannot
// tell them apart, so use it only where duplicate work is harmless.
type EfficiencyElector struct{ e *Elector }

// NewEfficiencyElector is like [New] for locks without tokens. It rejects Board, the
// options that depend on it, and [holdfast.Arm].
func NewEfficiencyElector(l *holdfast.EfficiencyLocker, name string, o *Options) (*EfficiencyElector, error) {
	e := &Elector{name: name}
	if l == nil {
		return nil, e.fail(errNoLocker)
	}
	if o != nil && o.Board != nil {
		return nil, e.fail(fmt.Errorf("%w: Options.Board requires fencing tokens: omit it, or use New with a FencedLocker", holdfast.ErrUnsupported))
	}
	e.hold = func(ctx context.Context, lock string, serve func(context.Context, held) error, opts []holdfast.AcquireOption) error {
		plain, err := withoutToken(opts)
		if err != nil {
			return err
		}
		return l.Run(ctx, lock, func(ctx context.Context, h *holdfast.Hold) error { return serve(ctx, h) }, plain...)
	}
	e, err := e.complete(o, l.Logger())
	if err != nil {
		return nil, err
	}
	if _, err := withoutToken(e.o.Acquire); err != nil {
		return nil, e.fail(err)
	}
	return &EfficiencyElector{e}, nil
}

func withoutToken(opts []holdfast.AcquireOption) (plain []holdfast.HoldOption, err error) {
	for i, opt := range opts {
		p, ok := opt.(holdfast.HoldOption)
		if !ok {
			return nil, fmt.Errorf("%w: Options.Acquire[%d] needs a fencing token, and these locks have none", holdfast.ErrInvalid, i)
		}
		plain = append(plain, p)
	}
	return plain, nil
}

// Run is like [Elector.Run].
func (e *EfficiencyElector) Run(ctx context.Context, work func(ctx context.Context, h *holdfast.Hold) error) error {
	return e.e.run(ctx, func(ctx context.Context, lock held) error { return work(ctx, lock.(*holdfast.Hold)) })
}

// Name returns the name of the election.
func (e *EfficiencyElector) Name() string { return e.e.Name() }

// StepDown is like [Elector.StepDown].
func (e *EfficiencyElector) StepDown(ctx context.Context) error { return e.e.StepDown(ctx) }

// Standing is like [Elector.Standing]; its Token is always the zero Token.
func (e *EfficiencyElector) Standing() Standing { return e.e.Standing() }

// Check is like [Elector.Check].
func (e *EfficiencyElector) Check() error { return e.e.Check() }
