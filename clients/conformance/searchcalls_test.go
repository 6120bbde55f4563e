//go:build integration && linux

package conformance

import (
	"cmp"
	"fmt"
	"time"

	"holdfast/clients/conformance/internal/history"
	"holdfast/fence"
)

// checkInterval is how often a long work asks for its deadline.
const checkInterval = 250 * time.Millisecond

// perform makes a call, and adds it to the history.
func (s *search) perform(p plan) {
	<-time.After(p.delay)
	call := p.seat.call(p)
	s.record(func(h *history.History) { h.Calls = append(h.Calls, call) })
}

// A conversation is the exchange with an adapter about one call.
type conversation struct {
	plan
	search  *search
	caller  *caller
	request *request
	call    *history.Call
}

func (s *seat) converse(caller *caller, p plan) *history.Call {
	if s.language.name == "python-sync" && p.abandonAfter != 0 {
		if s.mainThread.TryLock() {
			defer s.mainThread.Unlock()
		} else {
			p.abandonAfter = 0
		}
	}
	call := &history.Call{ID: int(s.search.lastID.Add(1)), Client: caller.record, Request: p.Request}
	c := &conversation{plan: p, search: s.search, caller: caller, call: call}
	if c.ask() && c.doWork() {
		c.suffer(beforeRelease)
		call.Leaving = c.search.now()
		call.Failed = p.fails || (p.Key != "" && call.Write != history.Accepted)
		c.exchange(command{Op: "release", Fail: call.Failed}, "")
	}
	return call
}

func (c *conversation) command() command {
	cmd := command{
		Op: "acquire", Lock: c.Locks[0], Shared: c.Shared, Limit: uint32(c.Limit), OnceFor: c.Key, RetryFailed: c.RetryFailed,
		Handle: c.style == withHandle, Function: c.style == inBlock, Abandonable: c.abandonAfter != 0,
	}
	cmd.MaxHoldMs = int(c.MaxHold.Milliseconds())
	if c.Key != "" {
		cmd.Op = "job"
	}
	if len(c.Locks) > 1 {
		cmd.Locks = c.Locks
	}
	if c.Wait != history.Forever {
		cmd.WaitMs = new(int(c.Wait.Milliseconds()))
	}
	if c.work != noWrite {
		cmd.Arm = []string{c.search.ledgerURL}
	}
	return cmd
}

// unlessKilled calls f, which writes to the process.
func (c *conversation) unlessKilled(f func()) {
	c.seat.mu.Lock()
	defer c.seat.mu.Unlock()
	if !c.caller.killed {
		f()
	}
}

// ask begins the call, and reports whether it was granted.
func (c *conversation) ask() bool {
	c.suffer(beforeCall)
	c.call.Asked = c.search.now()
	c.request = &request{} // it has no replies
	c.unlessKilled(func() { c.request = c.caller.beginExactly(c.command()) })
	var abandon <-chan time.Time
	if c.abandonAfter != 0 {
		abandon = time.After(c.abandonAfter)
	}
	e, isGranted := c.receive("granted", abandon)
	if !isGranted {
		return false
	}
	c.call.Granted = c.search.now()
	for _, text := range e.Tokens {
		c.call.Tokens = append(c.call.Tokens, must(fence.ParseToken(text))(c.search))
	}
	return true
}

// doWork holds the lock, and reports whether the call is still going on.
func (c *conversation) doWork() bool {
	if !c.checkLease() {
		return false
	}
	c.suffer(afterGrant)
	if c.within != nil {
		c.within()
	}
	for pause := c.nextPause(); pause > 0; pause = c.nextPause() {
		<-time.After(pause)
		if !c.checkLease() {
			return false
		}
	}
	return c.work == noWrite || c.write()
}

// nextPause returns how long the work goes on before its next check. It is not positive if the work is over.
func (c *conversation) nextPause() time.Duration {
	planned := min(checkInterval, c.call.Granted+c.holdFor-c.search.now())
	if c.stay == asPlanned || c.call.Warned != 0 || isClosed(c.caller.retired) {
		return planned
	}
	// A fault can explain why no warning has come, so the time for it counts from the last one.
	hasOverstayed := isClosed(c.search.faultsEnded) && c.search.now() > max(c.call.Granted, c.search.lastFault)+longWait
	if isClosed(c.search.episodesEnded) || (c.stay == pastMaxHold && hasOverstayed) {
		return planned
	}
	return checkInterval
}

// checkLease notes the deadline that the client gives. The adapters cannot ask a set.
func (c *conversation) checkLease() bool {
	if len(c.Locks) > 1 {
		return true
	}
	asked := c.search.now()
	e, goesOn := c.exchange(command{Op: "check"}, "checked")
	if goesOn && e.Error == "" {
		c.call.Promised = max(c.call.Promised, asked+time.Duration(e.RemainingMs*float64(time.Millisecond)))
	} else if goesOn && c.call.Warned == 0 {
		c.call.Warned = asked
	}
	return goesOn
}

func (c *conversation) write() bool {
	c.call.Write = history.Unknown
	insert := fmt.Sprintf(`INSERT INTO ledger (call) VALUES (%d)`, c.call.ID)
	e, goesOn := c.exchange(command{Op: "write", SQL: insert, Unchecked: c.work == uncheckedWrite}, "written")
	c.call.Wrote = c.search.now()
	if goesOn && e.Error == "" {
		c.call.Write = history.Accepted
	} else if goesOn && e.Error == "Refused" && (e.Detail == "stale" || e.Detail == "unarmed") {
		c.call.Write = history.Refused
	}
	return goesOn
}

func (c *conversation) exchange(cmd command, reply string) (_ event, goesOn bool) {
	cmd.ID = c.request.id
	c.unlessKilled(func() { c.caller.send(cmd) })
	return c.receive(reply, nil)
}

// receive waits for a reply. If the call ends instead, it records the answer and returns false.
func (c *conversation) receive(reply string, abandon <-chan time.Time) (e event, goesOn bool) {
	hung := time.After(longWait + patience)
	for c.call.Answer == "" {
		select {
		case <-abandon:
			c.call.Abandoned = c.search.now()
			c.unlessKilled(c.request.abandon)
		case e = <-c.request.replies:
			if e.Event == reply {
				return e, true
			}
			c.call.Answer, c.call.Message = answerOf(e), e.Message
		case <-c.caller.process.Done():
			c.call.Answer = history.Killed
			c.unlessKilled(func() { c.call.Answer, c.call.Message = "Exited", c.caller.stderr.String() })
		case <-hung:
			c.call.Answer = history.Unanswered
		}
	}
	c.call.Answered = c.search.now()
	return e, false
}

func answerOf(e event) history.Answer {
	switch e.Event {
	case "skipped":
		return history.Skipped
	case "released", "failed":
		return cmp.Or(history.Answer(e.Error), history.Succeeded)
	}
	return history.Answer("the event " + e.Event)
}
