package history

import (
	"cmp"
	"slices"

	"holdfast/fence"
)

// held returns the time in which a call's work was entitled to its locks.
func (j *judge) held(c *Call) span {
	if c.Granted == 0 {
		return span{}
	}
	end := c.Leaving
	if end == 0 {
		end = c.Client.Killed
	}
	// A call that returns normally claims that it has kept its locks to the end. Without a reason for
	// a loss it must have kept them, even if its client is closing. Otherwise only its deadline counts.
	if c.Answer != Succeeded && j.mayLose(c) {
		end = min(end, c.Promised)
	}
	for _, r := range j.revocationsOf(c) {
		if r.Now {
			end = min(end, r.At)
		}
	}
	return span{c.Granted, end}
}

// checkHolds compares each of a call's grants with its request, and with the earlier grants of that lock.
func (j *judge) checkHolds(c *Call) {
	for i, token := range c.Tokens {
		lock := c.Locks[i]
		if token.Lock != lock || (token.Mode == fence.Shared) != c.Shared || int(token.Slot) >= max(c.Limit, 1) {
			j.object(WrongToken, []*Call{c}, "the token %s does not suit the request for %s", token, lock)
		}
		for _, earlier := range j.byLock[lock] {
			old, wasGranted := earlier.tokenOf(lock)
			if wasGranted && earlier.Granted < c.Granted {
				j.checkSuccession(earlier, c, old, token)
			}
		}
	}
}

// checkMaxHold checks that a holder learns of the end of its maximum hold at its next keepalive.
func (j *judge) checkMaxHold(c *Call) {
	if c.MaxHold == 0 || c.Granted == 0 {
		return
	}
	unaware := span{c.Granted + c.MaxHold, cmp.Or(c.Warned, c.Leaving)}
	if gap := longestGap(unaware, slices.Clone(j.outages[c.Client.Host])); gap.to-gap.from > Stall+c.Client.TTL/6 {
		j.object(Overstay, j.context(c), "call %d still had a valid grant at %s", c.ID, format(gap.to))
	}
}

func (j *judge) checkSuccession(earlier, later *Call, old, next fence.Token) {
	if earlier.Shared && later.Shared && old == next {
		return // they are readers of one generation
	}
	pair := []*Call{earlier, later}
	sameSlot := old.Slot == next.Slot
	if sameSlot && j.held(earlier).overlaps(j.held(later)) {
		j.object(Overlap, pair, "%s had two holders at once", old.Lock)
		return
	}
	// A grant's answer can be late. Its order is known only if the later call began after it, or both were valid.
	bothValid := !j.held(earlier).isEmpty() && !j.held(later).isEmpty()
	ordered := earlier.Granted < later.Asked || (sameSlot && bothValid)
	if old.Number == next.Number || (ordered && next.Number < old.Number) {
		j.object(TokenOrder, pair, "%s granted the number %d after %d", old.Lock, next.Number, old.Number)
	}
}
