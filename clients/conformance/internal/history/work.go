package history

import "slices"

// checkLedger checks that no write has followed one with a higher token.
func (j *judge) checkLedger() {
	byID := map[int]*Call{}
	for _, c := range j.Calls {
		byID[c.ID] = c
	}
	latest := map[string]*Call{}
	for _, id := range j.Ledger {
		c := byID[id]
		token := c.Tokens[0]
		if before := latest[token.Lock]; before != nil && before.Tokens[0].Number >= token.Number {
			j.object(LateWrite, []*Call{before, c}, "the ledger accepted %s after %s", token, before.Tokens[0])
		}
		latest[token.Lock] = c
	}
}

func (j *judge) inLedger(c *Call) bool { return slices.Contains(j.Ledger, c.ID) }

// checkWork compares what a caller was told with the ledger, and with the earlier runs of its key.
// The work of a key always writes, and fails unless that write is accepted.
func (j *judge) checkWork(c *Call) {
	alone := []*Call{c}
	switch {
	case c.Answer == Succeeded && (c.Granted == 0 || c.Failed):
		j.object(MissingWork, alone, "the call reported a success, but its work did not run or has failed")
	case c.Write == Accepted && !j.inLedger(c):
		j.object(MissingWork, alone, "the ledger lacks a write that was reported as accepted")
	case c.Write == Refused && j.inLedger(c):
		j.object(LateWrite, alone, "the ledger has a write that was reported as refused")
	case c.Write == Refused && c.Wrote < j.held(c).to && !c.metClose() && !j.mayBeRevoked(c):
		j.object(Unexplained, alone, "the write of a valid holder was refused")
	}
	if c.Key == "" || c.Granted == 0 {
		return
	}
	for _, earlier := range j.callsForKey(c) {
		if earlier.Granted == 0 || earlier.Tokens[0].Number >= c.Tokens[0].Number {
			continue
		}
		if earlier.Answer == Succeeded {
			j.object(KeyRanAgain, []*Call{earlier, c}, "the key %s ran after its success", c.Key)
		} else if !c.RetryFailed {
			j.object(KeyRanAgain, []*Call{earlier, c}, "the key %s ran twice without a retry", c.Key)
		}
	}
	for _, skipped := range j.callsForKey(c) {
		// Only a call with a wait of 0 may skip a run that has not succeeded.
		if skipped.Answer == Skipped && skipped.Wait != 0 && skipped.Answered < c.Asked {
			j.object(KeyRanAgain, []*Call{skipped, c}, "the key %s ran after it was reported as done", c.Key)
		}
	}
}

// callsForKey returns all calls with the lock and key of c, including c.
func (j *judge) callsForKey(c *Call) (calls []*Call) {
	for _, other := range j.byLock[c.Locks[0]] {
		if other.Key == c.Key {
			calls = append(calls, other)
		}
	}
	return calls
}

// mayHaveSucceeded reports whether the service can have recorded a run's success before an instant.
func (j *judge) mayHaveSucceeded(run *Call, before Instant) bool {
	return run.Leaving != 0 && run.Leaving < before && !run.Failed && j.inLedger(run)
}

// mayHaveFailed reports whether the service can have recorded a call as a failed or lost run before an instant.
func (j *judge) mayHaveFailed(run *Call, before Instant) bool {
	switch {
	case run.Asked >= before || run.Answer == Succeeded:
		return false
	case run.Granted != 0:
		return true
	}
	// A call whose work has not started leaves its key unused, unless it was stopped just as that work began.
	return run.Abandoned != 0 || j.leaseMayEnd(run)
}
