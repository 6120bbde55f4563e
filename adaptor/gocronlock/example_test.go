package gocronlock_test

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"

	"holdfast"
	"holdfast/adaptor/gocronlock"
	"holdfast/engine/memlock"
	"holdfast/fence"
	"holdfast/schedule"
)

// A job that is scheduled in several places and runs in one of them, with a
// token for its gates.
func Example() {
	service := memlock.New(nil) // in production: cluster.Dial
	defer service.Close()
	locker, err := service.Locker(nil)
	if err != nil {
		panic(err)
	}
	defer locker.Close(context.Background())

	billed := make(chan struct{})
	makeInvoices := func(context.Context, fence.Token) error {
		close(billed)
		return nil // write through a gate: gate.Do(ctx, token, …)
	}

	jobs := gocronlock.Fenced(locker)
	scheduler, err := gocron.NewScheduler(gocron.WithDistributedLocker(jobs))
	if err != nil {
		panic(err)
	}
	bill := jobs.Task("billing", func(ctx context.Context, g *holdfast.Grant) error {
		fmt.Printf("%s runs, with token %d\n", g.Lock(), g.Token().Number)
		return makeInvoices(ctx, g.Token())
	})
	_, err = scheduler.NewJob(gocron.DurationJob(time.Hour), gocron.NewTask(bill),
		gocron.WithName("billing"), gocron.WithStartAt(gocron.WithStartImmediately()))
	if err != nil {
		panic(err)
	}
	scheduler.Start()
	<-billed
	if err := scheduler.Shutdown(); err != nil {
		panic(err)
	}
	// Output:
	// billing runs, with token 1
}

// scheduleBilling runs bill once a night among all schedulers.
func scheduleBilling(scheduler gocron.Scheduler, locker *holdfast.FencedLocker, bill func(context.Context, *holdfast.Grant) error) error {
	due, err := schedule.Parse("0 3 * * *", "Europe/Berlin")
	if err != nil {
		return err
	}
	_, err = scheduler.NewJob(gocron.CronJob(due.String(), false), gocron.NewTask(func(ctx context.Context) {
		if _, err := locker.RunOnceForSchedule(ctx, "billing", due, bill, holdfast.SkipRunning()); err != nil {
			slog.Error("billing failed", "error", err) // gocron would drop a returned error
		}
	}))
	return err
}

func TestEachOccurrenceRunsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		service, began := memlock.New(nil), time.Now()
		defer service.Close()
		var runs atomic.Int32
		for range 3 {
			locker, err := service.Locker(&holdfast.Options{Clock: func() time.Duration { return time.Since(began) }})
			if err != nil {
				t.Fatal(err)
			}
			defer locker.Close(t.Context())
			scheduler, err := gocron.NewScheduler()
			if err != nil {
				t.Fatal(err)
			}
			defer scheduler.Shutdown()
			if err := scheduleBilling(scheduler, locker, func(context.Context, *holdfast.Grant) error { runs.Add(1); return nil }); err != nil {
				t.Fatal(err)
			}
			scheduler.Start()
		}
		<-time.After(2 * 24 * time.Hour)
		if runs.Load() != 2 {
			t.Errorf("2 occurrences ran %d times", runs.Load())
		}
	})
}
