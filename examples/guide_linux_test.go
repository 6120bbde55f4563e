package examples

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/fence"
	"holdfast/gate/memgate"
	"holdfast/internal/server"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/servertest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/virtual"
)

// guideClient starts a server, points the environment at it, and returns a client
// whose lease outlasts the test.
func guideClient(t *testing.T) *cluster.Client {
	for _, name := range []string{"CA", "CERT", "KEY", "AUTH_TOKEN_FILE", "OPERATOR_TOKEN_FILE"} {
		t.Setenv("HOLDFAST_"+name, "")
	}
	t.Setenv("HOLDFAST_SERVER", servertest.Start(t, server.Config{}).Addr())
	client, err := cluster.DialEnv(t.Context(), &cluster.Options{
		TTL: time.Hour, OpenTimeout: time.Minute, Dialer: virtual.NetDialer(t), Clock: virtual.Clock(t),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = lockertest.Close(client) })
	return client
}

func TestGuideSkipsABusyLock(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		locker, runs := guideClient(t).Locker(), 0
		job := func(ctx context.Context, _ *holdfast.Grant) error { runs++; return ctx.Err() }
		if err := runIfFree(t.Context(), locker, time.Minute, job); err != nil || runs != 1 {
			t.Fatalf("with a free lock: %d runs, error %v", runs, err)
		}
		held, err := locker.TryAcquire(t.Context(), "invoices")
		if err != nil {
			t.Fatal(err)
		}
		defer held.Release(t.Context())
		if err := runIfFree(t.Context(), locker, 100*time.Millisecond, job); err != nil {
			t.Errorf("with a busy lock: %v", err)
		}
		if runs != 1 {
			t.Error("the job ran although the lock was held")
		}
	})
}

func TestGuideTryTestsForBothErrors(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		client := guideClient(t)
		other := testutil.Must(holdfast.NewFencedLocker(client.Engine(), &holdfast.Options{Clock: virtual.Clock(t)}))(t)
		defer lockertest.Close(other)
		errDone := errors.New("the first job has run")
		unexpected := func(context.Context, *holdfast.Grant) error { return errors.New("a second job has run") }
		err := runUnlessHeld(t.Context(), client.Locker(), func(ctx context.Context, _ *holdfast.Grant) error {
			testutil.Check(t, runUnlessHeld(ctx, client.Locker(), unexpected))
			testutil.Check(t, runUnlessHeld(ctx, other, unexpected))
			for _, wait := range []time.Duration{0, time.Nanosecond, time.Second} {
				_, err := client.Acquire(ctx, "invoices", cluster.AcquireOptions{}, holdfast.WaitAtMost(wait))
				if !errors.Is(err, holdfast.ErrBusy) || !errors.Is(err, holdfast.ErrHeldByYou) {
					t.Errorf("a wait of %v returned %v", wait, err)
				}
			}
			return errDone
		})
		if !errors.Is(err, errDone) {
			t.Errorf("got %v", err)
		}
	})
}

// The loop used to take the job's own error for an outage before its start, and repeat the job.
func TestGuideDoesNotRepeatAFailedJob(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		gate := testutil.Must(memgate.New(memgate.Config{Lock: "invoices"}))(t)
		runs := 0
		err := runToCompletion(ctx, guideClient(t).Locker(), gate, func(context.Context, *holdfast.Grant) error {
			runs++
			return holdfast.ErrOverloaded
		})
		if runs != 1 || !errors.Is(err, holdfast.ErrOverloaded) {
			t.Errorf("got %d runs and error %v", runs, err)
		}
	})
}

func TestGuideShutdown(t *testing.T) {
	other := guideClient(t).Locker()
	var whileStopping error
	err := serve(func(ctx context.Context, _ *holdfast.Grant) error {
		if err := syscall.Kill(os.Getpid(), syscall.SIGTERM); err != nil {
			return err
		}
		<-ctx.Done()
		_, whileStopping = other.TryAcquire(t.Context(), "invoices")
		return nil
	}, time.Millisecond)
	if err != nil || !errors.Is(whileStopping, holdfast.ErrBusy) {
		t.Fatalf("serve returned %v; a try while the job stopped returned %v, want busy", err, whileStopping)
	}
	grant, err := other.TryAcquire(t.Context(), "invoices")
	if err != nil {
		t.Fatalf("after the shutdown: %v", err)
	}
	_ = grant.Release(t.Context())
}

// The signal used to cancel the job's context, so the job failed and ran again.
func TestGuideShutdownLetsTheJobFinish(t *testing.T) {
	other := guideClient(t)
	signalled, stop := signal.NotifyContext(t.Context(), syscall.SIGTERM)
	defer stop()
	err := serve(func(ctx context.Context, _ *holdfast.Grant) error {
		if err := syscall.Kill(os.Getpid(), syscall.SIGTERM); err != nil {
			return err
		}
		<-signalled.Done()
		_, err := other.Put(ctx, "result", []byte("done"), cluster.PutOptions{})
		return errors.Join(err, ctx.Err())
	}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
}

func TestGuideSpanCoversTheWait(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		locker := guideClient(t).Locker()
		held, err := locker.Acquire(t.Context(), "invoices")
		if err != nil {
			t.Fatal(err)
		}
		defer held.Release(t.Context())
		// Only the start of the span ends the wait, and the span must end with its result.
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var recorded error
		_, err = acquireTraced(ctx, func(context.Context, string) func(error) {
			cancel()
			return func(err error) { recorded = err }
		}, locker, "invoices")
		if !errors.Is(err, context.Canceled) || !errors.Is(recorded, context.Canceled) {
			t.Errorf("the wait returned %v and its span recorded %v, want both cancelled", err, recorded)
		}
	})
}

// The loop used to end when it could not open a session, 23 s into the outage.
func TestGuideJobOutlastsAnOutage(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := servertest.Start(t, server.Config{})
		client := testutil.Must(cluster.Dial(t.Context(), s.Addr(), &cluster.Options{Dialer: virtual.NetDialer(t), Clock: virtual.Clock(t)}))(t)
		defer client.Close(t.Context())
		gate := testutil.Must(memgate.New(memgate.Config{Lock: "invoices"}))(t)
		attempts, started, done := 0, make(chan struct{}), make(chan error, 1)
		go func() {
			done <- runToCompletion(t.Context(), client.Locker(), gate, func(ctx context.Context, _ *holdfast.Grant) error {
				attempts++
				if attempts == 1 {
					close(started)
					<-ctx.Done()
				}
				return ctx.Err()
			})
		}()
		<-started
		s.Shutdown(t)
		<-time.After(2 * time.Minute)
		s.Restart(t)
		if err := <-done; err != nil || attempts != 2 {
			t.Errorf("got %d attempts and error %v", attempts, err)
		}
	})
}

func TestGuideSemaphore(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		client, began := guideClient(t), time.Now()
		var all sync.WaitGroup
		for range 6 {
			all.Go(func() {
				if err := export(t.Context(), client, func(context.Context, *holdfast.Grant) error { <-time.After(10 * time.Second); return nil }); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		if took := time.Since(began).Round(10 * time.Second); took != 20*time.Second {
			t.Errorf("six jobs of 10 s took %v with three permits", took)
		}
	})
}

func TestGuideWatchesAValue(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		client := guideClient(t)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		time.AfterFunc(time.Second, func() { _, _ = client.Put(ctx, "config", []byte("blue"), cluster.PutOptions{}) })
		var seen string
		if err := watchValue(ctx, client, func(value []byte) { seen += string(value) }); seen != "blue" {
			t.Errorf("saw %q, and then %v", seen, err)
		}
	})
}

func TestGuideLimitsTheWaitForAnEfficiencyLock(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		locker := guideClient(t).Locker().Efficiency()
		var second error
		testutil.Check(t, refresh(t.Context(), locker, time.Second, func(ctx context.Context) error {
			second = refresh(ctx, locker, time.Minute, func(context.Context) error { return nil })
			return ctx.Err() // the first call's deadline has passed
		}))
		if !errors.Is(second, holdfast.ErrBusy) {
			t.Errorf("a second call returned %v, want busy", second)
		}
	})
}

func TestGuideFollowsThePrimary(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		client := guideClient(t)
		primary := testutil.Must(holdfast.NewFencedLocker(client.Engine(), &holdfast.Options{Label: "host1:8080", Clock: virtual.Clock(t)}))(t)
		defer lockertest.Close(primary)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		time.AfterFunc(time.Second, func() { _, _ = primary.Acquire(ctx, "scheduler", holdfast.UntilClose()) })
		var routes string
		err := followPrimary(ctx, client.Locker(), func(address string) { routes += "[" + address + "]" })
		if routes != "[host1:8080]" {
			t.Errorf("got the routes %q, and then %v", routes, err)
		}
	})
}

func TestGuideChildSharesItsParent(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		locker := guideClient(t).Locker()
		gate := testutil.Must(memgate.New(memgate.Config{Lock: "tenant/7/report"}))(t)
		var parent fence.Token
		testutil.Check(t, runReport(t.Context(), locker, gate, func(ctx context.Context, s *holdfast.Set) error {
			parent = s.Token("tenant/7")
			return gate.Do(ctx, s.Token("tenant/7/report"), func() error { return nil })
		}))
		if parent.Mode != fence.Shared {
			t.Errorf("the parent's token is %v, want a shared one", parent)
		}
	})
}
