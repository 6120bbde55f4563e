package croncmd

import (
	"context"
	"errors"
	"testing"
	"time"
)

func TestCatchingUp(t *testing.T) {
	missedOne := []run{nightOf("01-09", "succeeded")}
	missedSix := []run{nightOf("01-03", "failed")}
	respelled := []run{{Key: "2000-01-09T02:00:00Z", Schedule: "TZ=Etc/UTC 00 02 * * *"}}
	thenWithoutSchedule := func(day, outcome string) []run {
		return []run{{Key: nightOf(day, outcome).Key, Outcome: outcome}, missedOne[0]}
	}
	for name, c := range map[string]struct {
		newest      []run
		retryFailed bool
		wait        time.Duration
		noWait      bool
		starts      bool
		says        string
	}{
		"a new job":            {},
		"nothing missed":       {newest: []run{nightOf("01-10", "succeeded")}},
		"one night missed":     {newest: missedOne, starts: true},
		"a week missed":        {newest: missedSix, starts: true, says: "from 2000-01-04 02:00 UTC to 2000-01-09"},
		"another spelling":     {newest: respelled, starts: true},
		"an edited schedule":   {newest: []run{{Key: "2000-01-09T03:00:00Z", Schedule: "TZ=UTC 0 3 * * *"}, missedOne[0]}},
		"another zone":         {newest: []run{{Key: "2000-01-09T01:00:00Z", Schedule: "TZ=Europe/Berlin 0 2 * * *"}}},
		"a repair in between":  {newest: thenWithoutSchedule("01-02", "succeeded"), starts: true},
		"a repair of tonight":  {newest: thenWithoutSchedule("01-10", "succeeded")},
		"a clock that is slow": {newest: []run{nightOf("01-11", "succeeded")}},
		"still running":        {newest: []run{nightOf("01-10", "running")}, starts: true},
		"could not start":      {newest: thenWithoutSchedule("01-10", "not-started"), starts: true},
		"failed":               {newest: []run{nightOf("01-10", "failed")}},
		"lost":                 {newest: []run{nightOf("01-10", "lost")}},
		"lost, with retries":   {newest: []run{nightOf("01-10", "lost")}, retryFailed: true, starts: true},
		"within the wait":      {newest: missedOne, wait: 8 * time.Hour, starts: true},
		"after the wait":       {newest: missedOne, wait: 6 * time.Hour, says: "7h0m0s late"},
		"without a wait":       {newest: missedOne, noWait: true, says: "7h0m0s late"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newReplica(t, nightly)
			r.newest, r.RetryFailed, r.Wait, r.NoWait = c.newest, c.retryFailed, c.wait, c.noWait
			r.work = func(s start) result {
				if want := max(c.wait-7*time.Hour, 0); s.CatchesUp && s.wait != want {
					t.Errorf("the run may wait for %v, want %v", s.wait, want)
				}
				return result{hasStarted: true}
			}
			var want []string
			if c.starts {
				want = append(want, "01-10 02:00:00 at 01-10 09:00:00")
			}
			r.stayUp("01-10 09:00:00", "01-11 03:00:00").started(append(want, "01-11 02:00:00 at 01-11 02:00:00")...)
			if c.says != "" {
				r.logged(c.says)
			}
		})
	}
}

// downUntil returns a replica that has missed a night, and whose service is down until the given time.
func downUntil(t *testing.T, end string) (r *replica, looks *int) {
	r, looks = newReplica(t, nightly), new(0)
	r.newestRuns = func(context.Context) ([]run, error) {
		*looks++
		if r.time.Before(at(end)) {
			return nil, outage{errors.New("down")}
		}
		return []run{nightOf("01-09", "succeeded")}, nil
	}
	return r, looks
}

func TestLookIsRepeatedDuringAnOutage(t *testing.T) {
	r, looks := downUntil(t, "01-10 10:00:00")
	r.stayUp("01-10 09:00:00", "01-10 11:00:00").logged("still trying: down", "of 2000-01-10 02:00 UTC succeeded")
	if len(r.starts) != 1 || *looks > int(time.Hour/(maxSleep/2)) {
		t.Errorf("started %q after %d looks", r.starts, *looks)
	}

	r, _ = downUntil(t, "02-01 00:00:00")
	r.stayUp("01-10 09:00:00", "01-11 03:00:00").started("01-11 02:00:00 at 01-11 02:00:00")
}

// A host may boot with a wrong time, and without a network.
func TestCatchUpIsNotEarlyAfterTheClockHasGoneBack(t *testing.T) {
	r := newReplica(t, nightly)
	r.newestRuns = func(context.Context) ([]run, error) {
		r.time = at("01-09 09:00:00")
		return []run{nightOf("01-09", "succeeded")}, nil
	}
	r.stayUp("06-01 09:00:00", "01-10 03:00:00").started("01-10 02:00:00 at 01-10 02:00:00")
}

func TestOccurrenceDuringTheLookIsNotLost(t *testing.T) {
	for _, newest := range [][]run{nil, {nightOf("01-08", "succeeded")}} {
		r := newReplica(t, nightly)
		r.newestRuns = func(context.Context) ([]run, error) {
			r.time = r.time.Add(4 * time.Second)
			return newest, nil
		}
		r.stayUp("01-10 01:59:58", "01-10 03:00:00").started("01-10 02:00:00 at 01-10 02:00:02")
	}
}

func TestRefusedLookEndsTheScheduler(t *testing.T) {
	r, refusal := newReplica(t, nightly), errors.New("wrong password")
	r.newestRuns = func(context.Context) ([]run, error) { return nil, refusal }
	if err := r.serveBetween(at("01-01 00:00:00"), at("01-02 00:00:00")); !errors.Is(err, refusal) {
		t.Errorf("got %v", err)
	}
	r.started()
}
