package main

import (
	"cmp"
	"slices"
)

// testsPerCore is how many tests run at once for each core. They often wait, but with more of
// them the servers that they start miss short leases.
const testsPerCore = 2

// waitingTestsPerSlot is how many tests count as one, in a package that declares that they mostly wait.
const waitingTestsPerSlot = 3

// concurrency returns how many jobs with parallel tests run at once, and how many tests each
// may run. A job runs on each core, and fewer jobs get more parallel tests.
func concurrency(cores, jobs int) (workers, parallel int) {
	workers = max(min(cores, jobs), testsPerCore)
	return workers, min(cores, testsPerCore*cores/workers)
}

// queues decides when the jobs of a phase start. A job's first command selects its queue.
type queues struct {
	waiting  []job
	parallel int
	// realTimeSlots is the size of that queue.
	realTimeSlots int
	// free has the unused slots of each queue, by the attribute background.
	free map[bool]int
	// missing has what the jobs provide, until they have succeeded. Anything else already exists.
	missing map[string]bool
}

func newQueues(jobs []job, cores int) *queues {
	q := &queues{waiting: slices.Clone(jobs), missing: map[string]bool{}}
	realTime := 0
	for _, j := range jobs {
		if !j[0].background {
			realTime++
		}
		if j[0].provides != "" {
			q.missing[j[0].provides] = true
		}
	}
	workers, parallel := concurrency(cores, realTime)
	q.parallel = parallel
	q.realTimeSlots = workers * parallel
	q.free = map[bool]int{false: q.realTimeSlots, true: max(cores, 2)}
	return q
}

// slots returns a job's share of its queue, which in real time follows from how many tests it runs at once.
// A job with too many for the queue runs alone.
func (q *queues) slots(j job) int {
	slots := 1
	for _, c := range j {
		if !j[0].background && !c.serial {
			slots = max(slots, q.parallel, c.slotsForWidth())
		}
	}
	return min(slots, q.realTimeSlots)
}

func (c command) slotsForWidth() int {
	return (c.width + waitingTestsPerSlot - 1) / waitingTestsPerSlot
}

// widestFirst moves the jobs that need more slots than usual to the front. Other jobs would keep taking the
// slots that they wait for. They would then run last, with nothing left in the background to use their idle time.
func widestFirst(jobs []job) []job {
	slots := func(j job) int { return max(j[0].slotsForWidth(), testsPerCore) }
	slices.SortStableFunc(jobs, func(a, b job) int { return cmp.Compare(slots(b), slots(a)) })
	return jobs
}

// next removes and returns the first job that can start, or nil.
func (q *queues) next() job {
	for i, j := range q.waiting {
		ready := !slices.ContainsFunc(j[0].needs, func(need string) bool { return q.missing[need] })
		if ready && q.slots(j) <= q.free[j[0].background] {
			q.free[j[0].background] -= q.slots(j)
			q.waiting = slices.Delete(q.waiting, i, i+1)
			return j
		}
	}
	return nil
}

func (q *queues) finish(j job, succeeded bool) {
	q.free[j[0].background] += q.slots(j)
	if succeeded {
		delete(q.missing, j[0].provides)
	}
}

// shareCommands merges the jobs of small packages that differ only in the package. To start
// the go command takes longer than most of their tests.
func shareCommands(jobs []job) (merged []job) {
	for _, j := range jobs {
		i := slices.IndexFunc(merged, func(first job) bool { return len(first) == 1 && len(j) == 1 && first[0].canShare(j[0]) })
		if i < 0 {
			merged = append(merged, slices.Clone(j))
		} else {
			merged[i][0].shared = append(merged[i][0].shared, j[0])
		}
	}
	return merged
}

func (c command) canShare(other command) bool {
	sameSlots := c.serial == other.serial && c.width == other.width
	sameQueue := c.background == other.background && sameSlots && slices.Equal(c.needs, other.needs)
	sameFlags := slices.Equal(without(c.args, []string{c.pkg}), without(other.args, []string{other.pkg}))
	return c.small && other.small && c.stage == other.stage && sameQueue && sameFlags
}
