package core

import "math"

// scheduleKind is kindOf for the commands of [SchedulesVersion].
func scheduleKind(c Command) uint64 {
	switch c := c.(type) {
	case SetTime:
		return kindSetTime
	case SetJob:
		return kindSetJob
	case DeclareJob:
		if c.Provisional {
			return kindProvisionalJob
		}
		return kindDeclareJob
	case RetireJob:
		return kindRetireJob
	case DismissFailures:
		return kindDismissFailures
	case StartFailed:
		return kindStartFailed
	case ClearRuns:
		return kindClearRuns
	}
	return 0
}

// scheduleCommand is command for the kinds of [SchedulesVersion].
func (x *codec) scheduleCommand(kind uint64, c *Command) bool {
	switch kind {
	case kindSetTime:
		pass(x, c, func(x *codec, c *SetTime) { x.signed(&c.UnixMilli) })
	case kindSetJob:
		pass(x, c, (*codec).setJob)
	case kindDeclareJob, kindProvisionalJob:
		pass(x, c, func(x *codec, c *DeclareJob) {
			c.Provisional = kind == kindProvisionalJob
			x.setJob(&c.SetJob)
			x.u8((*uint8)(&c.Failures), math.MaxUint8, "rule for failures")
			x.flag(&c.IfNew, "if new")
			x.flag(&c.Restart, "restart")
		})
	case kindRetireJob:
		pass(x, c, func(x *codec, c *RetireJob) { x.text(&c.Lock, x.rest(), "lock") })
	case kindDismissFailures:
		pass(x, c, func(x *codec, c *DismissFailures) {
			x.text(&c.Lock, x.rest(), "lock")
			x.text(&c.Key, x.rest(), "key")
		})
	case kindStartFailed:
		pass(x, c, func(x *codec, c *StartFailed) {
			for _, text := range []*string{&c.Lock, &c.Key, &c.Label, &c.Host, &c.Reason} {
				x.text(text, x.rest(), "text of a failure")
			}
			x.duration(&c.Remember)
			x.u64(&c.Owner)
		})
	case kindClearRuns:
		pass(x, c, func(x *codec, c *ClearRuns) {
			n := x.count(len(c.Locks), math.MaxInt32, "locks")
			for i := 0; i < n && x.err == nil; i++ {
				if !x.writing {
					c.Locks = append(c.Locks, "")
				}
				x.text(&c.Locks[i], x.rest(), "lock")
			}
			x.duration(&c.OlderThan)
			x.text(&c.By, x.rest(), "by")
		})
	default:
		return false
	}
	return true
}

func (x *codec) setJob(c *SetJob) {
	x.text(&c.Lock, x.rest(), "lock")
	x.schedule(&c.Schedule, x.rest())
	x.u64(&c.Owner)
}

func (x *codec) schedule(c *Schedule, maxText int) {
	x.text(&c.Cron, maxText, "schedule")
	x.text(&c.TimeZone, maxText, "time zone")
	x.duration(&c.Every)
	x.duration(&c.Grace)
}

// optionalRun is run for one that may be nil. It must be nil if previous is negative.
func (x *codec) optionalRun(stored *Run, previous int) *Run {
	present := stored != nil
	x.flag(&present, "has a run")
	if present && previous < 0 {
		x.corrupt("a run has too many earlier attempts")
	}
	if !present || x.err != nil {
		return nil
	}
	return x.run(stored, previous)
}

func (x *codec) stateMonitors(s *State) {
	if x.format < SchedulesVersion {
		return
	}
	x.what, x.nth = "schedules", 0
	x.calendar(s)
	n := x.count(s.monitors.Len(), math.MaxInt32, "jobs")
	if x.writing {
		s.monitors.Ascend(func(m monitor) bool {
			x.monitor(&m)
			return x.err == nil
		})
		return
	}
	before := ""
	for i := 0; i < n && x.err == nil; i++ {
		var m monitor
		x.monitor(&m)
		if m.lock <= before || m.empty() {
			x.corrupt("a job is empty or not in order")
		}
		before = m.lock
		s.putMonitor(m)
	}
}

func (x *codec) stateRetired(s *State) {
	if x.format < ConfirmVersion {
		return
	}
	x.what, x.nth = "retired jobs", 0
	n := x.count(s.retired.Len(), maxSchedules, "jobs")
	if x.writing {
		s.retired.Ascend(func(name retiredJob) bool {
			x.text((*string)(&name), MaxLockName, "job's name")
			return x.err == nil
		})
		return
	}
	for i := 0; i < n && x.err == nil; i++ {
		var name retiredJob
		x.text((*string)(&name), MaxLockName, "job's name")
		if last, _ := s.retired.Max(); name <= last {
			x.corrupt("the names are not in order")
		}
		s.retired.ReplaceOrInsert(name)
	}
}

func (x *codec) monitor(m *monitor) {
	x.text(&m.lock, MaxLockName, "job's name")
	x.schedule(&m.schedule, MaxLabel)
	x.owner(&m.owner)
	x.signed(&m.since)
	x.flag(&m.succeeded, "has succeeded")
	if x.format >= ConfirmVersion {
		x.signed(&m.restarted)
		x.u8((*uint8)(&m.failures), uint8(FailuresUntilSuccess), "rule for failures")
	}
	if x.format >= LimitsVersion {
		x.flag(&m.provisional, "is provisional")
	}
	for i := range x.count(len(m.unstarted), MaxRuns, "failures to start") {
		if x.writing {
			x.run(m.unstarted[i], 0)
		} else {
			m.unstarted = append(m.unstarted, x.run(nil, 0))
		}
	}
}
