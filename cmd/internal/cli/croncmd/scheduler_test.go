package croncmd

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/engine/memlock"
	"holdfast/internal/base/sleep"
	"holdfast/internal/testkit/testutil"
)

// Each replica's clock is off by a little, and their runs claim the keys at one service.
func TestThreeReplicasRunAYearOfNightsInBerlin(t *testing.T) {
	berlin := testutil.Must(time.LoadLocation("Europe/Berlin"))(t)
	synctest.Test(t, func(t *testing.T) {
		service := memlock.New(nil)
		defer service.Close()
		var mu sync.Mutex
		var nights []string
		var replicas sync.WaitGroup
		begin := time.Now()
		for _, offset := range []time.Duration{-3 * time.Second, 0, 40 * time.Second} {
			r := newReplica(t, "TZ=Europe/Berlin 30 2 * * *")
			r.work = func(s start) result {
				sleep.For(t.Context(), time.Until(r.time.Add(-offset)))
				locker := testutil.Must(service.Locker(nil))(t)
				defer locker.Close(t.Context())
				var end result
				_, err := locker.RunOnceFor(t.Context(), "job", s.Occurrence.Key(), func(context.Context, *holdfast.Grant) error {
					mu.Lock()
					defer mu.Unlock()
					nights = append(nights, r.time.In(berlin).Format("01-02 15:04 MST"))
					end.hasStarted = true
					return nil
				}, holdfast.WaitAtMost(time.Hour), holdfast.Remember(2*time.Minute)) // the service ticks while it has a run
				testutil.Check(t, err)
				return end
			}
			replicas.Go(func() {
				testutil.Check(t, r.serveBetween(begin.Add(offset), begin.AddDate(1, 0, 0)))
				if len(r.starts) != 366 || len(r.log) != 1+366 {
					t.Errorf("a replica made %d starts, and logged %d lines", len(r.starts), len(r.log))
				}
			})
		}
		replicas.Wait()

		var want []string
		for day := begin; day.Year() == 2000; day = day.AddDate(0, 0, 1) {
			switch date := day.Format("01-02"); {
			case date == "03-26": // it has no 02:30
				want = append(want, date+" 03:00 CEST")
			case date > "03-26" && date <= "10-29": // the last of these has two
				want = append(want, date+" 02:30 CEST")
			default:
				want = append(want, date+" 02:30 CET")
			}
		}
		if !slices.Equal(nights, want) {
			t.Errorf("ran at %q, want %q", nights, want)
		}
	})
}

func TestHourlyJobRunsInBothRepeatedHours(t *testing.T) {
	newReplica(t, "TZ=Europe/Berlin 30 * * * *").stayUp("10-29 00:00:00", "10-29 02:00:00").
		started("10-29 00:30:00 at 10-29 00:30:00", "10-29 01:30:00 at 10-29 01:30:00").
		logged("of 2000-10-29 02:30 CEST succeeded", "of 2000-10-29 02:30 CET succeeded")
}

// A start in the last five seconds before an occurrence belongs to it, by the rule of run.
func TestFirstDeploymentRunsNothingEarly(t *testing.T) {
	for _, begin := range []string{"01-01 02:00:01", "01-01 20:36:00", "01-02 01:59:57"} {
		newReplica(t, nightly).stayUp(begin, "01-02 03:00:00").
			started("01-02 02:00:00 at 01-02 02:00:00").logged("the next occurrence is at 2000-01-02 02:00 UTC")
	}
}

func TestClockJumpsForward(t *testing.T) {
	r := newReplica(t, nightly)
	r.jumps = []jump{{"01-01 12:00:01", "01-05 09:00:01"}}
	r.stayUp("01-01 12:00:00", "01-06 03:00:00").
		started("01-05 02:00:00 at 01-05 09:00:10", "01-06 02:00:00 at 01-06 02:00:00").
		logged("from 2000-01-02 02:00 UTC to 2000-01-04 02:00 UTC were passed over")

	r = newReplica(t, nightly)
	r.jumps = []jump{{"01-01 12:00:01", "01-02 01:00:01"}}
	r.stayUp("01-01 12:00:00", "01-02 03:00:00").started("01-02 02:00:00 at 01-02 02:00:00")
}

func TestClockJumpsBack(t *testing.T) {
	r := newReplica(t, nightly)
	r.jumps = []jump{{"06-01 12:00:01", "01-01 09:00:01"}}
	r.stayUp("06-01 12:00:00", "01-02 03:00:00").
		started("01-02 02:00:00 at 01-02 02:00:00").logged("gone back; the next occurrence is at 2000-01-02 02:00 UTC")

	r = newReplica(t, nightly)
	r.jumps = []jump{{"01-01 02:30:01", "01-01 02:10:01"}}
	r.stayUp("01-01 01:00:00", "01-01 03:00:00").started("01-01 02:00:00 at 01-01 02:00:00")
}

// Only its key kept an occurrence from running again, and the service may have forgotten that.
func TestOccurrenceIsNotStartedAgainAfterAJumpBack(t *testing.T) {
	const night = "01-01 02:00:00 at 01-01 02:00:00"
	for end, starts := range map[result]int{
		{hasStarted: true}:             1,
		{hasStarted: true, code: 3}:    1,
		{killedBy: "SIGKILL"}:          1,
		{code: exit.OK}:                1,
		{code: exit.Conflict}:          1,
		{code: exit.Unreachable}:       2,
		{err: errors.New("no memory")}: 2,
	} {
		r := newReplica(t, nightly)
		r.work = func(start) result { return end }
		r.jumps = []jump{{"01-01 02:00:31", "01-01 01:30:31"}}
		r.stayUp("01-01 01:00:00", "01-01 03:00:00").started(slices.Repeat([]string{night}, starts)...)
	}

	// A clock that was ahead for a while has left out a night, which runs when it comes.
	r := newReplica(t, nightly)
	r.jumps = []jump{{"01-02 12:00:01", "01-04 09:00:01"}, {"01-04 12:00:01", "01-01 01:00:01"}}
	r.stayUp("01-01 01:00:00", "01-05 03:00:00").
		started(night, "01-02 02:00:00 at 01-02 02:00:00", "01-04 02:00:00 at 01-04 09:00:10",
			"01-03 02:00:00 at 01-03 02:00:00", "01-05 02:00:00 at 01-05 02:00:00").
		logged("of 2000-01-04 02:00 UTC was not started again")
}

func TestHistoryIsBounded(t *testing.T) {
	r := newReplica(t, "* * * * *")
	r.work = func(start) result { return result{code: exit.Unreachable * (len(r.starts) % 2)} }
	r.stayUp("01-01 00:00:30", "01-02 00:00:00")
	if len(r.history) != maxSpans {
		t.Errorf("it has %d spans", len(r.history))
	}
}

// overrunning returns an hourly job whose first run takes two and a half hours.
func overrunning(t *testing.T) *replica {
	r := newReplica(t, "@hourly")
	r.work = func(start) result {
		if len(r.starts) == 1 {
			r.time = r.time.Add(150 * time.Minute)
		}
		return result{hasStarted: true}
	}
	return r
}

func TestOverrunIsFollowedByTheLatestOccurrence(t *testing.T) {
	overrunning(t).stayUp("01-01 00:30:00", "01-01 04:30:00").
		started("01-01 01:00:00 at 01-01 01:00:00", "01-01 03:00:00 at 01-01 03:30:00", "01-01 04:00:00 at 01-01 04:00:00").
		logged("01:00 UTC succeeded here after 2h30m0s; the next is that of 2000-01-01 03:00 UTC, which is already due",
			"the occurrence of 2000-01-01 02:00 UTC was passed over")

	r := overrunning(t)
	r.Wait = 10 * time.Minute
	r.stayUp("01-01 00:30:00", "01-01 04:30:00").
		started("01-01 01:00:00 at 01-01 01:00:00", "01-01 04:00:00 at 01-01 04:00:00").
		logged("03:00 UTC was not started here, because it is 30m0s late")
}

func TestEachOutcomeIsLoggedAndNoneEndsTheScheduler(t *testing.T) {
	for want, end := range map[string]result{
		"succeeded here after 0s":               {hasStarted: true},
		"failed here with exit code 3 after 0s": {hasStarted: true, code: 3},
		"succeeded elsewhere":                   {},
		"was not run here, and is not known to have succeeded (exit code 75)": {code: 75},
		"has an unknown outcome, because its run was killed here by SIGKILL":  {killedBy: "SIGKILL"},
		"could not be started here: no memory":                                {err: errors.New("no memory")},
	} {
		r := newReplica(t, nightly)
		r.work = func(start) result { return end }
		r.stayUp("01-01 00:00:00", "01-02 03:00:00").
			started("01-01 02:00:00 at 01-01 02:00:00", "01-02 02:00:00 at 01-02 02:00:00").
			logged(`job "job": the occurrence of 2000-01-01 02:00 UTC ` + want + "; the next is at 2000-01-02 02:00 UTC")
	}
}

func TestNothingStartsAfterAStop(t *testing.T) {
	r := newReplica(t, "@hourly")
	r.work = func(start) result {
		r.stop()
		r.time = r.time.Add(90 * time.Minute)
		return result{hasStarted: true}
	}
	r.stayUp("01-01 00:30:00", "01-02 00:00:00").started("01-01 01:00:00 at 01-01 01:00:00").
		logged("this replica is stopping")
}
