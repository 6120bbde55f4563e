//go:build integration

package failover

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/bench/internal/testbed"
)

func ms(n int) time.Duration { return time.Duration(n) * time.Millisecond }

func TestJudge(t *testing.T) {
	at := func(list ...int) (all []success) { // worker, time in ms, worker, …
		for i := 0; i < len(list); i += 2 {
			all = append(all, success{list[i], ms(list[i+1])})
		}
		return all
	}
	for _, c := range []struct {
		name        string
		all         []success
		killed, end int // the process has ended 10 ms later
		gap, served int // ms
		err         string
	}{
		{"plain", at(0, 90, 1, 100, 1, 1500, 0, 1600, 1, 1601, 0, 1700), 110, 2000, 1400, 1590, ""},
		{"a dead leader's last grant", at(0, 90, 1, 112, 1, 115, 0, 125, 1, 1500, 0, 1600, 1, 1602), 110, 2000, 1375, 1492, ""},
		{"the second gap is longer", at(0, 100, 0, 400, 1, 410, 1, 1400, 0, 1401), 110, 2000, 990, 1291, ""},
		{"a gap before the kill is none", at(0, 0, 0, 5000, 1, 5001, 0, 5200, 1, 5201, 0, 5202, 1, 5203), 5100, 6000, 199, 103, ""},
		{"no grant before", at(0, 300, 1, 400, 0, 401, 1, 402), 100, 500, 200, 302, ""},
		{"none after", at(0, 90, 1, 100), 110, 2000, 0, 0, "no grant in the last 1.9s"},
		{"it stopped again", at(0, 90, 0, 300, 1, 301, 0, 302, 1, 303), 110, 2000, 0, 0, "no grant in the last 1.697s"},
		{"a worker is left out", at(0, 90, 1, 100, 0, 1500, 0, 1600, 1, 1601), 110, 2000, 0, 0, "1 of 2 workers"},
	} {
		got, err := judge(c.all, 2, ms(c.killed), ms(c.killed+10), ms(c.end))
		if c.err != "" {
			if err == nil || !strings.Contains(err.Error(), c.err) {
				t.Errorf("%s: error %v, want %q", c.name, err, c.err)
			}
			continue
		}
		if want := (Outage{Gap: ms(c.gap), All: ms(c.served)}); err != nil || got != want {
			t.Errorf("%s: got %+v, %v, want %+v", c.name, got, err, want)
		}
	}
}

// outage grants in 1 ms, except while it lasts: then tries fail, or hang.
type outage struct {
	t        *timeline
	from, to time.Duration
	slow     string // this lock hangs for as long as it may
}

func (o outage) Close() {}

func (o outage) Once(ctx context.Context, lock string, granted func()) error {
	_ = testbed.Wait(ctx, time.Millisecond)
	switch now := o.t.now(); {
	case now < o.from || now >= o.to:
		granted()
		return nil
	case lock == o.slow:
		<-ctx.Done()
		return ctx.Err()
	}
	return errors.New("no leader")
}

// The workers' loop and the sums find an outage of known length, in the time
// of a bubble: exactly, but for the 10 ms between two tries.
func TestLoadMeasuresAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		line := newTimeline(4)
		stop := load(t.Context(), outage{t: line, from: ms(1500), to: ms(2800), slow: "gap/2"}, ms(5000), line)
		_ = testbed.Wait(t.Context(), ms(1000))
		line.forget()
		killed := ms(1500)
		_ = testbed.Wait(t.Context(), ms(7000))
		got, err := line.judge(killed, killed)
		stop()
		if err != nil {
			t.Fatal(err)
		}
		within := func(what string, got, least time.Duration) {
			if got < least || got > least+retryPause+ms(3) {
				t.Errorf("%s is %v, want %v or a little more", what, got, least)
			}
		}
		within("the gap", got.Gap, ms(1300))
		within("the last worker's", got.All, ms(5000)) // its try began at the kill
		if line.failed["no leader"] == 0 || line.failed[context.DeadlineExceeded.Error()] != 1 {
			t.Errorf("failed: %v", line.failed)
		}
	})
}
