package croncmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/internal/base/calendar"
	"holdfast/internal/testkit/testutil"
)

// A replica is a scheduler with a clock and runs of the test's own. Its times are those of the year 2000.
type replica struct {
	scheduler
	t *testing.T

	time   time.Time
	end    time.Time // when it is told to stop
	stop   context.CancelFunc
	jumps  []jump
	newest []run
	work   func(start) result // nil: an immediate success

	starts []string // "OCCURRENCE at TIME"
	log    []string
}

// A jump sets the clock when it passes a time.
type jump struct{ from, to string }

const testLayout = "2006-01-02 15:04:05"

func at(text string) time.Time {
	t, err := time.Parse(testLayout, "2000-"+text)
	if err != nil {
		panic(err)
	}
	return t
}

func brief(t time.Time) string { return t.UTC().Format("01-02 15:04:05") }

func newReplica(t *testing.T, schedule string) *replica {
	r := &replica{t: t}
	r.Name = "job"
	r.Calendar = testutil.Must(calendar.Parse(schedule, ""))(t)
	r.clock = r
	r.newestRuns = func(context.Context) ([]run, error) { return r.newest, nil }
	r.logf = func(format string, args ...any) { r.log = append(r.log, fmt.Sprintf(format, args...)) }
	r.start = func(_ context.Context, s start) result {
		r.starts = append(r.starts, brief(s.Occurrence.At)+" at "+brief(r.time))
		if r.work == nil {
			return result{hasStarted: true}
		}
		return r.work(s)
	}
	return r
}

func (r *replica) now() time.Time { return r.time }

func (r *replica) sleep(_ context.Context, d time.Duration) {
	before := r.time
	r.time = r.time.Add(max(d, 0))
	if len(r.jumps) > 0 {
		if j := r.jumps[0]; before.Before(at(j.from)) && !r.time.Before(at(j.from)) {
			r.time = r.time.Add(at(j.to).Sub(at(j.from))) // a timer does not notice it
			r.jumps = r.jumps[1:]
		}
	}
	if len(r.jumps) == 0 && !r.time.Before(r.end) {
		r.stop()
	}
}

// serveBetween runs the scheduler until its clock has made all its jumps, and shows end.
func (r *replica) serveBetween(begin, end time.Time) error {
	ctx, stop := context.WithCancel(r.t.Context())
	defer stop()
	r.time, r.end, r.stop = begin, end, stop
	return r.serve(ctx)
}

func (r *replica) stayUp(begin, end string) *replica {
	r.t.Helper()
	testutil.Check(r.t, r.serveBetween(at(begin), at(end)))
	return r
}

func (r *replica) started(want ...string) *replica {
	r.t.Helper()
	if !slices.Equal(r.starts, want) {
		r.t.Errorf("started %q, want %q; the log:\n%s", r.starts, want, strings.Join(r.log, "\n"))
	}
	return r
}

// logged checks that exactly one line has each text.
func (r *replica) logged(texts ...string) {
	r.t.Helper()
	log := strings.Join(r.log, "\n")
	for _, text := range texts {
		if strings.Count(log, text) != 1 {
			r.t.Errorf("want %q once in the log:\n%s", text, log)
		}
	}
}

const nightly = "TZ=UTC 0 2 * * *"

// nightOf returns a run of the nightly schedule.
func nightOf(day, outcome string) run {
	return run{Key: "2000-" + day + "T02:00:00Z", Outcome: outcome, Schedule: nightly}
}
