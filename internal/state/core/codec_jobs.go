package core

func (c *Acquire) kind() uint64 {
	switch {
	case c.AwaitsLimit:
		return kindLimitAcquire
	case c.Run != RunTerms{} || c.InElection:
		return kindTermsAcquire
	case c.hasJobFields():
		return kindJobAcquire
	}
	return kindAcquire
}

// jobKind is kindOf for the commands of [JobsVersion], except acquires.
func jobKind(c Command) uint64 {
	switch c := c.(type) {
	case ClearRun:
		return kindClearRun
	case ForgetRuns:
		return kindForgetRuns
	case Extend:
		return kindExtend
	case MarkOverdue:
		return kindMarkOverdue
	case ConfirmRun:
		if c.Session != 0 {
			return kindSessionConfirmRun
		}
		return kindConfirmRun
	}
	return scheduleKind(c)
}

// jobCommand is command for the kinds of [JobsVersion] and [ArchiveVersion].
func (x *codec) jobCommand(kind uint64, c *Command) bool {
	switch kind {
	case kindJobAcquire, kindTermsAcquire, kindLimitAcquire:
		pass(x, c, func(x *codec, c *Acquire) {
			x.acquire(c)
			x.jobFields(c)
			if kind != kindJobAcquire {
				x.runTerms(&c.Run, x.rest())
				x.flag(&c.InElection, "candidate")
			}
			c.AwaitsLimit = kind == kindLimitAcquire
		})
	case kindConfirmRun, kindSessionConfirmRun:
		pass(x, c, func(x *codec, c *ConfirmRun) {
			x.text(&c.Lock, x.rest(), "lock")
			x.u64(&c.Grant)
			if kind == kindSessionConfirmRun {
				x.session(&c.Session)
			}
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
	case kindMarkOverdue:
		pass(x, c, func(x *codec, c *MarkOverdue) {
			x.session(&c.Session)
			x.u64(&c.Grant)
		})
	case kindExitRelease:
		pass(x, c, func(x *codec, c *Release) {
			x.release(c)
			c.Exit = x.exit(c.Exit, x.rest())
		})
	default:
		return x.scheduleCommand(kind, c)
	}
	return true
}

func (x *codec) jobFields(c *Acquire) {
	x.text(&c.OnceFor, x.rest(), "key")
	x.duration(&c.Remember)
	x.signed(&c.UnixMilli)
}

func (x *codec) runTerms(t *RunTerms, maxText int) {
	x.flag(&t.Confirm, "confirm")
	x.flag(&t.AwaitOutcome, "await the outcome")
	x.flag(&t.RememberGiven, "remember is given")
	x.text(&t.Schedule, maxText, "schedule")
}

// run writes r, or reads a new one if r is nil. It has at most previous earlier attempts.
func (x *codec) run(stored *Run, previous int) *Run {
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
	if x.format >= ArchiveVersion {
		x.u8((*uint8)(&r.Cause), uint8(CauseEpoch), "run's cause")
		exited := r.Exit != nil
		x.flag(&exited, "run has an exit")
		if exited {
			r.Exit = x.exit(r.Exit, MaxSignal)
		}
	}
	if x.format >= SchedulesVersion {
		x.signed(&r.pausedMillis)
		x.flag(&r.dismissed, "run is dismissed")
		x.text(&r.Reason, MaxLabel, "run's reason")
		r.Previous = x.optionalRun(r.Previous, previous-1)
	}
	if x.format >= ConfirmVersion {
		x.flag(&r.unconfirmed, "run is unconfirmed")
		x.flag(&r.rememberGiven, "run's retention is given")
		x.text(&r.Schedule, MaxLabel, "run's schedule")
	}
	if x.format >= RenewalVersion {
		x.clock(&r.renewed, "run's renewal")
	}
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
	n := x.count(len(runs), MaxRuns+1, "runs")
	if !x.writing {
		runs = make([]*Run, n)
	}
	for i, stored := range runs {
		r := x.run(stored, maxPrevious)
		if !x.writing {
			runs[i] = r
		}
	}
	hasArchive := l.job != nil && (l.job.archived > 0 || l.job.evicted > 0)
	if x.format >= ArchiveVersion {
		x.flag(&hasArchive, "has an archive")
	}
	if n == 0 && !hasArchive {
		return
	}
	j := l.editJob()
	if x.format >= SchedulesVersion {
		x.flag(&j.retired, "job is retired")
	}
	if x.format >= ArchiveVersion && hasArchive {
		x.archiveOf(s, j)
	}
	if x.reading() {
		j.runs = runs
		s.setJob(l, j)
	}
}

// archiveOf writes or reads the archive of j, which must not be shared.
func (x *codec) archiveOf(s *State, j *job) {
	x.owner(&j.owner)
	x.u32(&j.evicted, "evicted keys")
	x.clock(&j.evictedUntil, "end of the evicted keys")
	if x.format >= ConfirmVersion {
		x.flag(&j.brokePromise, "an evicted key had a given retention")
	}
	n := x.count(j.archived, maxArchivedInAll, "archived runs")
	if x.writing {
		for a := range s.archive.of(j.lock) {
			x.archivedRun(*a)
		}
		return
	}
	for i := 0; i < n && x.err == nil; i++ {
		a := new(x.archivedRun(archivedRun{lock: j.lock}))
		s.archive.add(j, a)
		if last, _ := s.archive.byDue.Max(); x.err == nil && last != a {
			x.corrupt("archived runs are not in order")
		}
	}
}

func (x *codec) archivedRun(a archivedRun) archivedRun {
	x.text(&a.key, MaxRunKey, "run's key")
	x.u8((*uint8)(&a.outcome), uint8(RunLost), "run's outcome")
	x.u32(&a.attempts, "run's attempts")
	x.u64(&a.grant)
	x.clock(&a.started, "run's start")
	x.clock(&a.ended, "run's end")
	x.clock(&a.forgetAt, "run's retention")
	x.signed(&a.startedUnixMilli)
	if x.format >= SchedulesVersion {
		x.signed(&a.pausedMillis)
		x.flag(&a.dismissed, "run is dismissed")
		a.details = x.optionalRun(a.details, 0)
	}
	if x.format >= RenewalVersion {
		x.clock(&a.renewed, "run's renewal")
	}
	return a
}

// exit writes stored, or reads a new one if that is nil.
func (x *codec) exit(stored *Exit, maxSignal int) *Exit {
	var e Exit
	if stored != nil {
		e = *stored
	}
	code := uint32(e.Code)
	x.u32(&code, "exit code")
	x.text(&e.Signal, maxSignal, "signal")
	return &Exit{int32(code), e.Signal}
}

func (x *codec) runTotals(t *RunTotals) {
	if x.format < ArchiveVersion {
		return
	}
	x.what, x.nth = "totals of runs", 0
	for _, n := range []*uint64{&t.Succeeded, &t.Failed, &t.Lost, &t.ForgottenEarly} {
		x.u64(n)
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
	if x.format >= ConfirmVersion {
		x.runTerms(&o.RunTerms, MaxLabel)
	}
	a.occurrence = &o
}
