package workload

import (
	"fmt"
	"time"

	"holdfast/internal/sim/random"
	"holdfast/internal/sim/world"
	"holdfast/internal/state/core"
)

// In a world with Jobs, clients run occurrences of the plain locks. They also refund
// and clear runs, manage jobs, and extend their sessions.

// occurrence is what a request for a job adds to its acquire.
type occurrence struct {
	key         string
	retryFailed bool
	remember    time.Duration
	terms       core.RunTerms
}

// drawKey returns the key of the present period, or of one of the two before.
func (c *client) drawKey() string {
	return fmt.Sprint("period ", int(c.w.Now/c.w.TTL)-random.Pick(c.rng, 0, 0, 1, 2))
}

func (c *client) drawOccurrence(l *Lock) occurrence {
	if !l.Job || c.rng.IntN(10) == 0 {
		return occurrence{}
	}
	o := occurrence{key: c.drawKey(), retryFailed: c.rng.IntN(4) > 0, remember: random.Between(c.rng, core.MinRemember, 3*c.w.TTL)}
	if c.w.Confirms {
		o.terms = random.Pick(c.rng, core.RunTerms{}, core.RunTerms{Confirm: true}, core.RunTerms{Confirm: true, AwaitOutcome: true, Schedule: "TZ=UTC @daily"})
	}
	return o
}

// beginRun reports whether the holder of a job goes on to do its work now.
func (h *Grant) beginRun(key string, unconfirmed bool) bool {
	c := h.Session.Client
	if h.Key = key; key == "" {
		return true
	}
	switch n := c.rng.IntN(10); {
	case n == 0:
		// The client keeps its short TTL, so it gives up no later than before.
		extend := core.Extend{Session: h.Session.ID, TTL: random.Between(c.rng, c.w.TTL, 2*c.w.TTL)}
		c.sendOnce(world.Message{Call: world.CallCommand, Cmd: extend}, func(world.Response) {})
	case n == 1: // its command could not be started
		c.sendOnce(world.Message{Call: world.CallCommand, Cmd: core.ClearRun{Lock: h.Lock.Name, Key: key, Grant: h.Number}}, func(world.Response) { h.release(true) })
		c.After(c.w.TTL, func() { h.release(true) })
		return false
	case n == 2 && !c.w.Scheduled:
		c.sendOnce(world.Message{Call: world.CallCommand, Cmd: core.ClearRun{Lock: h.Lock.Name, Key: c.drawKey(), By: "operator"}}, func(world.Response) {})
	case n <= 4 && !c.w.Scheduled:
		c.sendOnce(world.Message{Call: world.CallCommand, Cmd: c.drawJobCommand(h.Lock.Name)}, func(world.Response) {})
	}
	if unconfirmed {
		h.confirm()
	}
	return !unconfirmed
}

// confirm starts the work once the service has used up its key. It sends the confirmation again
// until that is answered, for one TTL.
func (h *Grant) confirm() {
	c, settled := h.Session.Client, false
	cmd := core.ConfirmRun{Lock: h.Lock.Name, Grant: h.Number}
	if c.w.Release >= core.RenewalVersion && c.rng.IntN(4) > 0 {
		cmd.Session = h.Session.ID // as a frame; the unary call leaves it out
	}
	settle := func(confirmed bool) {
		if settled {
			return
		}
		settled = true
		if confirmed {
			h.arm()
		} else {
			h.release(true)
		}
	}
	var send func()
	send = func() {
		if settled {
			return
		}
		c.sendOnce(world.Message{Call: world.CallCommand, Cmd: cmd}, func(a world.Response) {
			if !a.Retry {
				settle(a.Result.Status == core.Done)
			}
		})
		c.After(c.w.TTL/4, send)
	}
	send()
	c.After(c.w.TTL, func() { settle(false) })
}

// drawJobCommand returns one of the commands that manage a job.
func (c *client) drawJobCommand(lock string) core.Command {
	span := random.Between(c.rng, core.MinRemember, 3*c.w.TTL)
	return random.Pick[core.Command](c.rng,
		core.SetJob{Lock: lock, Schedule: core.Schedule{Every: span}},
		core.SetJob{Lock: lock, Schedule: core.Schedule{Cron: "@daily", TimeZone: "UTC", Grace: span}},
		core.RetireJob{Lock: lock},
		core.DismissFailures{Lock: lock, Key: random.Pick(c.rng, "", c.drawKey())},
		core.StartFailed{Lock: lock, Key: c.drawKey(), Remember: span},
		core.ClearRuns{Locks: []string{lock}, OlderThan: span - core.MinRemember, By: "cleaner"},
	)
}

// RunJob does on one host what "holdfast run --once-for KEY --retry-failed" does: it
// waits for the first lock, and makes one attempt. It does nothing if the host is down.
func (w *Workload) RunJob(host int, key string) {
	c := w.Clients[host]
	var try func()
	try = func() {
		if c.current == nil {
			c.open()
			c.After(w.TTL/10, try)
			return
		}
		c.current.begin(&Request{Lock: w.Locks[0], occurrence: occurrence{key: key, retryFailed: true, remember: core.DefaultRemember}})
	}
	if c.Up {
		c.After(0, try)
	}
}

// KillHost kills a host, which starts again after a while.
func (w *Workload) KillHost(host int, down time.Duration) {
	w.Clients[host].Crash()
	w.UndoAfter(down, w.Clients[host].boot)
}
