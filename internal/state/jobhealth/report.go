package jobhealth

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// MaxListed is the number of jobs in an overview.
const MaxListed = 500

// A Report describes the jobs at one moment.
type Report struct {
	Total, Unhealthy         int
	Healthy, Failed, Overdue int // these ignore all but the last run
	WithFailedKeys, Missed   int
	Declared                 []Health
	Undeclared               []Health // the most urgent ones
}

// Summarize counts the jobs that visitAll passes to its argument, and keeps at most limit undeclared ones.
func Summarize(limit int, visitAll func(visit func(Health))) (r Report) {
	var cutoff *Health
	trim := func() {
		slices.SortStableFunc(r.Undeclared, compareUrgency)
		if len(r.Undeclared) > limit {
			cutoff = new(r.Undeclared[limit-1])
			r.Undeclared = r.Undeclared[:limit]
		}
	}
	visitAll(func(j Health) {
		r.count(&j)
		if j.Declared() {
			r.Declared = append(r.Declared, j)
		} else if cutoff == nil || compareUrgency(j, *cutoff) < 0 {
			r.Undeclared = append(r.Undeclared, j)
		}
		if len(r.Undeclared) > 2*limit {
			trim()
		}
	})
	trim()
	return r
}

func (r *Report) count(j *Health) {
	r.Total++
	r.Unhealthy += oneIf(j.Unhealthy())
	r.Healthy += oneIf(!j.LastRunFailing && !j.Overdue)
	r.Failed += oneIf(j.LastRunFailing)
	r.Overdue += oneIf(j.Overdue)
	r.WithFailedKeys += oneIf(j.FailedKeys > 0)
	r.Missed += oneIf(!j.Missed.IsZero())
}

// Overview returns the most urgent of the jobs that are unhealthy or declared, the worst first.
func (r *Report) Overview() []Health {
	jobs := slices.Concat(r.Declared, r.Undeclared)
	jobs = slices.DeleteFunc(jobs, func(j Health) bool { return !j.Unhealthy() && !j.Declared() })
	slices.SortStableFunc(jobs, compareUrgency)
	jobs = jobs[:min(len(jobs), MaxListed)]
	slices.SortFunc(jobs, func(a, b Health) int {
		return cmp.Or(
			cmp.Compare(b.severity(), a.severity()),
			a.overdueSince().Compare(b.overdueSince()),
			cmp.Compare(b.FailedKeys, a.FailedKeys),
			strings.Compare(a.Lock, b.Lock))
	})
	return jobs
}

// compareUrgency puts the jobs that alert first. A recurring job goes before locks with
// fewer keys, such as one for each order.
func compareUrgency(a, b Health) int {
	alerts := func(j *Health) int { return oneIf(j.Unhealthy() || j.ForgottenEarly > 0) }
	return cmp.Or(
		cmp.Compare(alerts(&b), alerts(&a)),
		cmp.Compare(oneIf(b.Declared()), oneIf(a.Declared())),
		cmp.Compare(b.Keys, a.Keys))
}

// severity ranks a job that has stopped above one that still runs but has failed.
func (j *Health) severity() int {
	neverRan := j.LastRun == nil && j.SucceededAt == 0
	return 8*oneIf(j.Overdue) + 4*oneIf(j.FailedKeys > 0) + 2*oneIf(!j.Missed.IsZero()) + oneIf(neverRan)
}

func (j *Health) overdueSince() time.Time {
	if !j.Overdue {
		return time.Time{}
	}
	return j.Deadline
}

func oneIf(b bool) int {
	if b {
		return 1
	}
	return 0
}
