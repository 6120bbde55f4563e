package pglock

import "time"

const (
	// minPause is the shortest pause between polls, for each lock that is awaited. It keeps the
	// early polls of a locker under 500 a second.
	minPause = 2 * time.Millisecond
	// slowPace is the pace from which no poll comes early. A longer grant counts as this long, so
	// that one long hold does not slow down the grants after it.
	slowPace = 2 * unheard
	// paceWeight is the number of grants that the earlier pace counts as.
	paceWeight = 3
	// maxGap is the longest time between two answers in which the lock is taken to have had waiters.
	// The time without any says nothing about its holds.
	maxGap = time.Second
	// maxGrants is the largest step of a ticket that counts.
	maxGrants = 1 << 20
	// restPerPlace and maxRest limit the pause of a waiter that is far back. See [pace.rest].
	restPerPlace = 25 * time.Millisecond
	maxRest      = maxGap * 3 / 4
)

// A pace is what waiters have seen of a lock. Behind a pooler, a granted lock is idle until its
// waiter polls, so a waiter polls early if its grant is near. A wrong estimate only changes when the
// grant is noticed. The cases are in clients/conformance/testdata/poll-pauses.json.
type pace struct {
	ticket  uint64        // the holder's; a lock's tickets count its requests since it was last idle
	since   time.Time     // when it got the lock
	seen    time.Time     // when the last answer came
	waiters int           // of all clients
	average time.Duration // from one grant to the next; 0 until the lock has changed hands
}

// after returns the pace after an answer.
func (p pace) after(ticket uint64, held time.Duration, waiters int, now time.Time) pace {
	isRecent := p.ticket != 0 && now.Sub(p.seen) <= maxGap
	p.seen = now
	p.waiters = waiters
	if ticket == p.ticket {
		return p
	}
	since := now.Add(-held)
	if grants := time.Duration(ticket - p.ticket); isRecent && grants > 0 && grants <= maxGrants {
		took := min(max(since.Sub(p.since), time.Millisecond), grants*slowPace)
		var weight time.Duration
		if p.average > 0 {
			weight = paceWeight
		}
		p.average = max((weight*p.average+took)/(weight+grants), 1)
	}
	p.ticket = ticket
	p.since = since
	return p
}

// pause returns half of the expected wait, and at most unheard. ticket is the waiter's own,
// and locks is how many locks are awaited.
func (p pace) pause(ticket uint64, locks int, now time.Time) time.Duration {
	if p.average == 0 {
		return unheard
	}
	place := int64(ticket - p.ticket)
	if place < 0 || place > int64(p.waiters) { // the tickets have begun again, or waiters have left
		place = int64(p.waiters)
	}
	// A long hold says nothing about the later ones. Its holder may not have noticed the grant yet.
	wait := max(p.average, now.Sub(p.since)) + time.Duration(max(place-1, 0))*p.average
	return min(max(wait/2, time.Duration(locks)*minPause), unheard)
}

// rest returns how long a waiter need not poll, because others are ahead of it. That is at most half
// of its expected wait. The cases are in clients/conformance/testdata/poll-rests.json.
func (p pace) rest(ahead int) time.Duration {
	wait := time.Duration(ahead) * p.average
	if p.average == 0 { // the waiters have seen only one holder
		wait = p.seen.Sub(p.since)
	}
	return min(wait/2, time.Duration(ahead)*restPerPlace, maxRest)
}
