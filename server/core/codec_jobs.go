package core

import "holdfast/internal/planted"

// jobKind is kindOf for the commands of [JobsVersion], except acquires.
func jobKind(c Command) uint64 {
	switch c.(type) {
	case ClearRun:
		return kindClearRun
	case ForgetRuns:
		return kindForgetRuns
	case Extend:
		return kindExtend
	}
	return 0
}

// jobCommand is command for the kinds of [JobsVersion].
func (x *codec) jobCommand(kind uint64, c *Command) bool {
	switch kind {
	case kindJobAcquire:
		pass(x, c, func(x *codec, c *Acquire) {
			x.acquire(c)
			x.jobFields(c)
		})
	case kindClearRun:
		pass(x, c, func(x *codec, c *ClearRun) {
			x.text(&c.Lock, x.rest(), "lock")
			x.text(&c.Key, x.rest(), "key")
			x.u64(&c.Grant)
			x.text(&c.By, x.rest(), "by")
		})
	case kindForgetRuns:
		pass(x, c, func(x *codec, c *ForgetRuns) { x.signed((*int64)(&c.Until)) })
	case kindExtend:
		pass(x, c, func(x *codec, c *Extend) {
			x.session(&c.Session)
			x.duration(&c.TTL)
		})
	default:
		return false
	}
	return true
}

func (x *codec) jobFields(c *Acquire) {
	x.text(&c.OnceFor, x.rest(), "key")
	x.duration(&c.Remember)
	x.signed(&c.UnixMilli)
}

// run writes r, or reads a new one if r is nil.
func (x *codec) run(stored *Run) *Run {
	var r Run
	if stored != nil {
		r = *stored
	}
	x.text(&r.Key, MaxRunKey, "run's key")
	x.u8((*uint8)(&r.Outcome), uint8(RunLost), "run's outcome")
	x.u32(&r.Attempts, "run's attempts")
	x.u64(&r.Grant)
	x.session(&r.Session)
	x.text(&r.Label, MaxLabel, "run's label")
	x.text(&r.Host, MaxLabel, "run's host")
	x.clock(&r.Started, "run's start")
	x.clock(&r.Ended, "run's end")
	x.signed(&r.StartedUnixMilli)
	x.length(&r.Remember, "run's retention")
	x.owner(&r.owner)
	if x.writing {
		return stored
	}
	return new(r)
}

// runsOf writes or reads the runs of l, which must not be shared.
func (x *codec) runsOf(s *State, l *lock) {
	if x.format < JobsVersion {
		return
	}
	runs := l.job.all()
	if planted.On("D8-no-runs") {
		runs = l.job.without(func(r *Run) bool { return r != runs[len(runs)-1] })
	}
	n := x.count(len(runs), MaxRuns+1, "runs")
	if x.writing {
		for _, r := range runs {
			x.run(r)
		}
		return
	}
	if runs = make([]*Run, n); n == 0 {
		return
	}
	for i := range runs {
		runs[i] = x.run(nil)
	}
	if x.reading() {
		s.setRuns(l, runs)
	}
}

// occurrence writes or reads the key of a waiter, which must not be shared.
func (x *codec) occurrence(a *ask) {
	if x.format < JobsVersion {
		return
	}
	var o occurrence
	if a.occurrence != nil {
		o = *a.occurrence
	}
	if x.text(&o.key, MaxRunKey, "waiter's key"); o.key == "" {
		return
	}
	x.length(&o.remember, "waiter's retention")
	x.flag(&o.retryFailed, "waiter's retry-failed")
	x.signed(&o.clockZero)
	a.occurrence = &o
}
