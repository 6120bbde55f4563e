package gocronlock_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"

	"holdfast"
	"holdfast/adaptor/gocronlock"
	"holdfast/engine/memlock"
	"holdfast/fence"
	"holdfast/internal/testkit/testutil"
	"holdfast/schedule"
)

// A job that may repeat runs on one replica at a time, with a token for its gates.
func ExampleFenced() {
	service := memlock.New(nil) // in production: cluster.Dial
	defer service.Close()
	locker, err := service.Locker(nil)
	if err != nil {
		panic(err)
	}
	defer locker.Close(context.Background())

	sent := make(chan struct{})
	sendUnsentMail := func(_ context.Context, token fence.Token) error {
		fmt.Printf("%s runs, with token %d\n", token.Lock, token.Number)
		close(sent)
		return nil // write through a gate: gate.Do(ctx, token, …)
	}

	jobs := gocronlock.Fenced(locker)
	scheduler, err := gocron.NewScheduler(gocron.WithDistributedLocker(jobs))
	if err != nil {
		panic(err)
	}
	send := jobs.Task("outbox", func(ctx context.Context, g *holdfast.Grant) error {
		return sendUnsentMail(ctx, g.Token())
	})
	_, err = scheduler.NewJob(gocron.DurationJob(time.Minute), gocron.NewTask(send),
		gocron.WithName("outbox"), gocron.WithStartAt(gocron.WithStartImmediately()))
	if err != nil {
		panic(err)
	}
	scheduler.Start()
	<-sent
	if err := scheduler.Shutdown(); err != nil {
		panic(err)
	}
	// Output:
	// outbox runs, with token 1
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

// The page began with a plain Fenced, under which a short job ran on each replica.
func TestFirstExampleRunsEachTickOnce(t *testing.T) {
	page := testutil.Must(os.ReadFile("../../docs/guides/adaptors.md"))(t)
	if _, first, _ := strings.Cut(string(page), "```go\n"); !strings.HasPrefix(first, "// scheduleBilling ") {
		t.Fatal("the page's first example is not the one that this test runs")
	}
	synctest.Test(t, func(t *testing.T) {
		service := memlock.New(nil)
		defer service.Close()
		var runs atomic.Int32
		bill := func(context.Context, *holdfast.Grant) error {
			runs.Add(1)
			return nil
		}
		for replica := range 3 {
			locker := testutil.Must(service.Locker(nil))(t)
			defer locker.Close(t.Context())
			// Each replica is a little later than the last, and so finds the lock free again.
			scheduler := testutil.Must(gocron.NewScheduler(gocron.WithGlobalJobOptions(gocron.WithEventListeners(
				gocron.BeforeJobRuns(func(uuid.UUID, string) { <-time.After(time.Duration(replica) * time.Second) }),
			))))(t)
			defer scheduler.Shutdown()
			testutil.Check(t, scheduleBilling(scheduler, locker, bill))
			scheduler.Start()
		}
		<-time.After(2 * 24 * time.Hour)
		if runs.Load() != 2 {
			t.Errorf("2 occurrences ran %d times", runs.Load())
		}
	})
}
