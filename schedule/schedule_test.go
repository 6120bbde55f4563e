package schedule_test

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"holdfast"
	"holdfast/engine/memlock"
	"holdfast/internal/driver"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/testutil"
	"holdfast/schedule"
)

// cases returns a section of the table that all clients share.
func cases(t *testing.T, section string) [][]any {
	var table map[string]json.RawMessage
	testutil.Check(t, json.Unmarshal(testutil.Must(os.ReadFile("../clients/conformance/testdata/schedules.json"))(t), &table))
	var s struct{ Cases [][]any }
	testutil.Check(t, json.Unmarshal(table[section], &s))
	if len(s.Cases) == 0 {
		t.Fatalf("no cases in %q", section)
	}
	return s.Cases
}

func timeOf(seconds any) time.Time { return time.Unix(int64(seconds.(float64)), 0) }

// recorder notes the TTL of each session.
type recorder struct {
	driver.Driver
	ttls []time.Duration
}

func (r *recorder) Fenced() {}

func (r *recorder) Open(ctx context.Context, req driver.OpenRequest) (driver.Session, error) {
	r.ttls = append(r.ttls, req.TTL)
	return r.Driver.Open(ctx, req)
}

// at runs a test in virtual time. connect returns a locker of one service.
func at(t *testing.T, now time.Time, test func(t *testing.T, connect connector)) {
	synctest.Test(t, func(t *testing.T) {
		<-time.After(time.Until(now))
		service := memlock.New(nil)
		t.Cleanup(service.Close)
		test(t, func(ttl time.Duration) (*holdfast.FencedLocker, *recorder) {
			r := &recorder{Driver: service.Driver()}
			l := testutil.Must(holdfast.NewFencedLocker(r, &holdfast.Options{TTL: ttl, Clock: func() time.Duration { return time.Since(now) }}))(t)
			t.Cleanup(func() { _ = lockertest.Close(l) })
			return l, r
		})
	})
}

type connector = func(ttl time.Duration) (*holdfast.FencedLocker, *recorder)

func succeed(context.Context, *holdfast.Grant) error { return nil }

var newYear = time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC)

func TestOccurrences(t *testing.T) {
	for _, c := range append(cases(t, "usual"), cases(t, "unusual")...) {
		at(t, timeOf(c[2]), func(t *testing.T, connect connector) {
			l, r := connect(0)
			s := testutil.Must(schedule.Parse(c[0].(string), c[1].(string)))(t)
			var got time.Time
			testutil.Must(l.RunOnceForSchedule(t.Context(), "job", s, func(_ context.Context, g *holdfast.Grant) error {
				got = g.Occurrence()
				return nil
			}))(t)
			run := testutil.Must(l.RunOnceFor(t.Context(), "job", timeOf(c[3]).UTC().Format(time.RFC3339), succeed))(t).Run
			remember := c[5].(float64)
			if remember == 0 {
				remember = 45 * 86400
			}
			if !got.Equal(timeOf(c[3])) || run == nil || run.ForgetIn.Round(time.Second).Seconds() != remember || r.ttls[0].Seconds() != c[6] {
				t.Errorf("%v: got the occurrence %v, the run %+v and the TTLs %v", c, got, run, r.ttls)
			}
		})
	}
}

func TestRefusedSchedules(t *testing.T) {
	for _, c := range cases(t, "refused") {
		if _, err := schedule.Parse(c[0].(string), c[1].(string)); !errors.Is(err, holdfast.ErrInvalid) {
			t.Errorf("%q: got %v", c, err)
		}
	}
}

// A key of the local date and hour skipped a run each autumn.
func TestEachHourOfAYearHasItsKey(t *testing.T) {
	for _, c := range cases(t, "hourly") {
		synctest.Test(t, func(t *testing.T) {
			<-time.After(time.Until(timeOf(c[1])))
			zone := testutil.Must(time.LoadLocation(c[0].(string)))(t)
			s := testutil.Must(schedule.Parse("0 * * * *", zone.String()))(t)
			digest, keys := sha256.New(), map[string]bool{}
			for ; !time.Now().After(timeOf(c[2])); <-time.After(30 * time.Minute) {
				if time.Now().In(zone).Minute() == 0 {
					key := s.Begin(t.Context(), driver.ScheduledCall{}).Plan().Key
					keys[key] = true
					fmt.Fprintln(digest, key)
				}
			}
			if float64(len(keys)) != c[3] || fmt.Sprintf("%x", digest.Sum(nil)) != c[4] {
				t.Errorf("%v: %d keys, or other ones", c, len(keys))
			}
		})
	}
}

func TestWaitEndsAtTheNextOccurrence(t *testing.T) {
	at(t, newYear.Add(20*time.Second), func(t *testing.T, connect connector) {
		l, _ := connect(0)
		s := testutil.Must(schedule.Parse("* * * * *", "UTC"))(t)
		defer testutil.Must(l.Acquire(t.Context(), "job"))(t).Release(t.Context())
		for _, c := range []struct {
			opts []holdfast.AcquireOption
			want time.Duration
		}{
			{nil, 40 * time.Second},
			{[]holdfast.AcquireOption{holdfast.WaitAtMost(0)}, 0},
			{[]holdfast.AcquireOption{holdfast.WaitAtMost(10 * time.Second)}, 10 * time.Second},
			{[]holdfast.AcquireOption{holdfast.WaitAtMost(time.Hour)}, 50 * time.Second},
		} {
			began := time.Now()
			_, err := l.RunOnceForSchedule(t.Context(), "job", s, succeed, c.opts...)
			if took := time.Since(began); !errors.Is(err, holdfast.ErrBusy) || took != c.want {
				t.Errorf("got %v after %v, want ErrBusy after %v", err, took, c.want)
			}
		}
	})
}

func TestOnlyTheScheduledCallHasAnotherTTL(t *testing.T) {
	at(t, newYear, func(t *testing.T, connect connector) {
		s := testutil.Must(schedule.Parse("@daily", "UTC"))(t)
		for given, want := range map[time.Duration]string{0: "[5m0s 15s]", 15 * time.Second: "[15s]"} {
			l, r := connect(given)
			testutil.Must(l.RunOnceForSchedule(t.Context(), given.String(), s, func(ctx context.Context, _ *holdfast.Grant) error {
				if _, err := l.RunOnceFor(ctx, given.String(), "2024-01-01T00:00:00Z", succeed); !errors.Is(err, holdfast.ErrHeldByYou) {
					t.Errorf("inside its own work: got %v", err)
				}
				if _, err := l.TryAcquire(ctx, given.String()); !errors.Is(err, holdfast.ErrHeldByYou) || errors.Is(err, holdfast.ErrBusy) {
					t.Errorf("a try of its own lock: got %v", err)
				}
				return l.Run(ctx, "other", succeed)
			}))(t)
			if fmt.Sprint(r.ttls) != want {
				t.Errorf("given %v: the sessions have %v, want %s", given, r.ttls, want)
			}
			if got := l.Stats().Sessions; got != uint64(len(r.ttls)) {
				t.Errorf("given %v: Stats counts %d of the sessions %v", given, got, r.ttls)
			}
		}
	})
}

func TestAnotherHostCanTakeOverWithinItsWait(t *testing.T) {
	at(t, newYear, func(t *testing.T, connect connector) {
		l, r := connect(0)
		s := testutil.Must(schedule.Parse("@daily", "UTC"))(t)
		wait := holdfast.WaitAtMost(4 * time.Minute)
		testutil.Must(l.RunOnceForSchedule(t.Context(), "retried", s, succeed, wait, holdfast.RetryFailed()))(t)
		testutil.Must(l.RunOnceForSchedule(t.Context(), "other", s, succeed, wait))(t)
		if got := fmt.Sprint(r.ttls); got != "[1m0s 5m0s]" {
			t.Errorf("the sessions have %s", got)
		}
	})
}

// open returns a locker with a service of its own, in virtual time.
func open(t *testing.T, options holdfast.Options) *holdfast.FencedLocker {
	service := memlock.New(nil)
	t.Cleanup(service.Close)
	l := testutil.Must(holdfast.NewFencedLocker(service.Driver(), &options))(t)
	t.Cleanup(func() { _ = lockertest.Close(l) })
	return l
}

func TestMarginKeepsItsShareOfTheTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := testutil.Must(schedule.Parse("@daily", "UTC"))(t)
		for margin, want := range map[time.Duration]time.Duration{0: 270 * time.Second, 5 * time.Second: 200 * time.Second} {
			l := open(t, holdfast.Options{Margin: margin})
			testutil.Must(l.RunOnceForSchedule(t.Context(), "job", s, func(_ context.Context, g *holdfast.Grant) error {
				if got := g.Deadline(); got != want {
					t.Errorf("with a margin of %v: %v remain, want %v", margin, got, want)
				}
				return nil
			}))(t)
		}
	})
}

func TestStartThatDoesNotFitIsLogged(t *testing.T) {
	for offset, want := range map[time.Duration]bool{-6 * time.Second: true, -5 * time.Second: false, 59 * time.Second: false} {
		at(t, newYear.Add(offset), func(t *testing.T, _ connector) {
			var log strings.Builder
			l := open(t, holdfast.Options{Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))})
			s := testutil.Must(schedule.Parse("@daily", "UTC"))(t)
			testutil.Must(l.RunOnceForSchedule(t.Context(), "job", s, succeed))(t)
			got := log.String()
			if (got != "") != want || strings.Contains(got, "occurrence=2023-12-31T00:00:00Z") != want {
				t.Errorf("at %v: logged %q", time.Now(), got)
			}
		})
	}
}

func TestShortRememberOutlastsTheOccurrence(t *testing.T) {
	at(t, newYear, func(t *testing.T, connect connector) {
		l, _ := connect(0)
		s := testutil.Must(schedule.Parse("@hourly", "UTC"))(t)
		for _, want := range []bool{true, false} {
			if got := testutil.Must(l.RunOnceForSchedule(t.Context(), "job", s, succeed, holdfast.Remember(time.Minute)))(t); got.Ran != want {
				t.Errorf("at %v: %v", time.Now(), got)
			}
			<-time.After(50 * time.Minute)
		}
	})
}

func TestCloseStopsAScheduledJob(t *testing.T) {
	at(t, newYear, func(t *testing.T, connect connector) {
		l, _ := connect(0)
		s := testutil.Must(schedule.Parse("@daily", "UTC"))(t)
		result := make(chan error, 1)
		go func() {
			_, err := l.RunOnceForSchedule(t.Context(), "job", s, func(ctx context.Context, _ *holdfast.Grant) error {
				<-ctx.Done()
				return ctx.Err()
			})
			result <- err
		}()
		synctest.Wait()
		testutil.Check(t, l.Close(t.Context()))
		if err := <-result; !errors.Is(err, holdfast.ErrLost) {
			t.Errorf("the running call: got %v", err)
		}
		if _, err := l.RunOnceForSchedule(t.Context(), "job", s, succeed); !errors.Is(err, holdfast.ErrLockerClosed) {
			t.Errorf("a later call: got %v", err)
		}
		other, _ := connect(0)
		testutil.Check(t, other.Run(t.Context(), "job", succeed, holdfast.WaitAtMost(0)))
	})
}
