// Package contention summarizes lock queues and finds possible deadlocks in a copy
// of the state. It changes nothing. Its results are bounded, and so is its work,
// apart from one look at each grant.
package contention

import (
	"slices"
	"sort"
	"time"

	"holdfast/internal/state/core"
)

const (
	// minWait is the age from which a request can be part of a deadlock. Shorter
	// cycles are normal among sessions that several goroutines share.
	minWait = 10 * time.Second

	maxScanned = 50_000  // queues examined
	maxWork    = 200_000 // holders, requests and edges examined for cycles

	maxQueues, maxDeadlocks, maxSteps = 100, 10, 32 // listed in a report

	// MaxOverdue is the number of overdue holders that a report lists.
	MaxOverdue = 100
)

// Report describes the queues at one moment.
type Report struct {
	Waiters, QueueCount, LongestQueue, DeadlockCount int
	// The longest waits at the head of a queue. An election candidate is expected to
	// wait indefinitely, and a standby for as long as the run of its key takes.
	OldestPlain, OldestCandidate, OldestStandby time.Duration

	OverdueCount int
	Overdue      []core.HolderView // the oldest

	Queues     []Queue // those with the oldest waiters, oldest first
	Deadlocks  []Deadlock
	Incomplete bool // a work limit was reached, so the counts are lower bounds
}

// Queue is the first request for a lock, and the number of requests.
type Queue struct {
	Oldest core.WaitView
	Length int
}

// Deadlock is a cycle: each step waits for the lock that the next one holds.
type Deadlock struct {
	Steps  []Step // the first ones
	Length int
}

// Step is a request of a session that holds another lock.
type Step struct {
	Holds string
	Wait  *core.WaitView
}

// Analyze reports on the readable locks as if there were no others.
func Analyze(s *core.State, now core.Clock, readable func(lock string) bool) (r Report) {
	g, scanned := newGraph(s, now), 0
	s.EachQueue(func(head core.QueuedRequest, length int) bool {
		if scanned++; scanned > maxScanned {
			return false
		}
		if readable(head.Lock) {
			r.AddQueue(head.WaitView, length, time.Duration(now-head.Since))
			if head.Since <= g.cutoff {
				g.addLock(head)
			}
		}
		return true
	})
	s.EachOverdueHolder(func(h core.HolderView) {
		if !readable(h.Lock) {
			return
		}
		r.OverdueCount++
		if r.OverdueCount <= MaxOverdue {
			r.Overdue = append(r.Overdue, h)
		}
	})
	g.connect()
	g.reduce()
	g.eachCycle(func(steps []Step) {
		if r.DeadlockCount++; r.DeadlockCount <= maxDeadlocks {
			r.Deadlocks = append(r.Deadlocks, Deadlock{steps[:min(len(steps), maxSteps)], len(steps)})
		}
	})
	r.Incomplete = scanned > maxScanned || g.incomplete
	return r
}

// AddQueue counts a queue whose first request is head.
func (r *Report) AddQueue(head core.WaitView, length int, waited time.Duration) {
	r.Waiters += length
	r.QueueCount++
	r.LongestQueue = max(r.LongestQueue, length)
	switch head.Kind {
	case core.KindCandidate:
		r.OldestCandidate = max(r.OldestCandidate, waited)
	case core.KindStandby:
		r.OldestStandby = max(r.OldestStandby, waited)
	default:
		r.OldestPlain = max(r.OldestPlain, waited)
	}
	if at := sort.Search(len(r.Queues), func(i int) bool { return r.Queues[i].Oldest.Since > head.Since }); at < maxQueues {
		head.Place = 1
		r.Queues = slices.Insert(r.Queues[:min(len(r.Queues), maxQueues-1)], at, Queue{head, length})
	}
}
