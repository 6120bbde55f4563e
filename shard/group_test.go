//go:build integration

package shard_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
	"holdfast/internal/testkit/virtual"
	"holdfast/shard"
)

func TestOnlyTheNecessaryShardsMove(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, 12)
		var workers []*testWorker
		var names []string
		starts := 0
		expectMoves := func(want int) {
			t.Helper()
			before := starts
			if starts = f.awaitBalance(names...); starts-before != want {
				t.Fatalf("%d shards moved to balance %v, want %d", starts-before, names, want)
			}
		}
		for _, name := range []string{"a", "b", "c", "d"} {
			workers, names = append(workers, f.start(testWorker{name: name})), append(names, name)
			expectMoves(12 / len(names))
		}
		running, _ := f.state()
		testwait.Until(t, "Owners to show the running workers", func() bool {
			for index, owner := range workers[0].Owners() {
				if string(owner.Value) != running[index] || owner.Token.Lock != shard.Lock(group, 12, index) {
					return false
				}
			}
			return true
		})

		stop := errors.New("deployment")
		for _, w := range workers {
			testutil.Check(t, w.Check())
			w.cancel(stop)
			if err := f.result(w); !errors.Is(err, stop) || !errors.Is(err, context.Canceled) || !errors.Is(w.Check(), stop) {
				t.Fatalf("Run returned %v and Check %v, want the context's cause", err, w.Check())
			}
			if names = names[1:]; len(names) > 0 {
				expectMoves(12 / (len(names) + 1))
			}
		}
		f.expectNothingHeld()
	})
}

func TestGrantOutlivesTheFunctionsContext(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, 2)
		causes := make(chan error, 2)
		a := f.start(testWorker{name: "a", work: func(ctx context.Context, _ int, grant *holdfast.Grant) error {
			<-ctx.Done()
			if check, err := f.admin.CheckToken(grant.Context(), grant.Token().String()); err != nil || check.Holder == nil {
				t.Errorf("no checkpoint is possible: %+v, %v", check, err)
			}
			causes <- context.Cause(ctx)
			return nil
		}})
		f.awaitBalance("a")
		f.start(testWorker{name: "b"})
		if cause := receive(t, causes); cause != shard.ErrMoved {
			t.Errorf("cause %v after a join, want ErrMoved", cause)
		}
		a.cancel(nil)
		if cause := receive(t, causes); cause != context.Canceled {
			t.Errorf("cause %v at the end of Run, want that of its context", cause)
		}
	})
}

func TestStandbyTakesOver(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, 1)
		a := f.start(testWorker{name: "a"})
		f.awaitBalance("a")
		b := f.start(testWorker{name: "b"})
		testwait.Until(t, "a healthy standby that knows the owner", func() bool {
			return b.Check() == nil && string(b.Owners()[0].Value) == "a"
		})
		a.cancel(nil)
		f.awaitBalance("b")
	})
}

// A deadline lets a call wait for holders with another limit, but a group that runs never drains.
func TestAnotherCountFailsDespiteADeadline(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, 4)
		f.start(testWorker{name: "old"})
		f.awaitBalance("old")
		other, err := shard.New(f.dial(""), group, 8, nil)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := other.Run(ctx, untilCancelled); !errors.Is(err, holdfast.ErrLimit) {
			t.Errorf("Run returned %v", err)
		}
	})
}

func TestAnotherCountStartsNoShard(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, 4)
		finish := make(chan struct{})
		old := f.start(testWorker{name: "old", work: func(context.Context, int, *holdfast.Grant) error {
			select {
			case <-finish:
			case <-t.Context().Done():
			}
			return nil
		}})
		f.awaitBalance("old")
		for _, count := range []int{1, 8} {
			err := f.result(f.start(testWorker{name: "new", count: count}))
			if !errors.Is(err, holdfast.ErrLimit) || !strings.Contains(err.Error(), "running with 4 shards") {
				t.Fatalf("with %d shards, Run returned %v", count, err)
			}
		}

		// The old worker has left the semaphore, but its functions have not returned.
		old.cancel(nil)
		testwait.Until(t, "the permit's release", func() bool {
			_, err := f.admin.Get(t.Context(), group+"/members", cluster.GetOptions{})
			return errors.Is(err, holdfast.ErrNotFound)
		})
		f.count = 8
		w := f.start(testWorker{name: "new"})
		awaitProblem(t, w, "a group of 4 shards")
		awaitProblem(t, old, "has not returned")
		if _, starts := f.state(); starts != 4 {
			t.Fatalf("%d functions were started, want only the old worker's 4", starts)
		}
		close(finish)
		f.awaitBalance("new")
	})
}

func awaitProblem(t *testing.T, w *testWorker, text string) {
	t.Helper()
	testwait.Until(t, "Check to say "+text, func() bool {
		err := w.Check()
		return err != nil && strings.Contains(err.Error(), text)
	})
}

func TestPermanentErrorsEndRun(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, 2)
		a := f.start(testWorker{name: "a"})
		f.awaitBalance("a")
		if err := f.result(f.start(testWorker{name: "twin", client: a.client})); !errors.Is(err, shard.ErrRunning) {
			t.Errorf("a second worker on one client returned %v", err)
		}
		invalid := f.start(testWorker{name: "invalid", opts: shard.Options{Gate: func(int) holdfast.Gate { return nil }}})
		if err := f.result(invalid); !errors.Is(err, holdfast.ErrInvalid) {
			t.Errorf("a worker with a nil gate returned %v", err)
		}
		testutil.Check(t, a.client.Close(t.Context()))
		if err := f.result(a); !errors.Is(err, holdfast.ErrLockerClosed) {
			t.Errorf("a worker with a closed client returned %v", err)
		}
		f.expectNothingHeld()
	})
}

func TestWorkersNeedOnlyTheLockRight(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, 4)
		testutil.Must(f.dial("admin-7c1d93be05a64f28").ApplyPolicy(t.Context(), `
roles:
  admin: [{allow: operate, locks: "*"}]
  worker: [{allow: lock, locks: orders}]
  reader: [{allow: read, locks: orders}]
identities:
  admin: {roles: admin, tokens: admin-7c1d93be05a64f28}
  a: {roles: worker, tokens: first-7c1d93be05a64f28}
  b: {roles: worker, tokens: second-7c1d93be05a64f28}
  reader: {roles: reader, tokens: reader-7c1d93be05a64f28}`, "test"))(t)
		f.start(testWorker{name: "a", client: f.dial("first-7c1d93be05a64f28")})
		f.awaitBalance("a")
		f.start(testWorker{name: "b", client: f.dial("second-7c1d93be05a64f28")})
		f.awaitBalance("a", "b")
		if err := f.result(f.start(testWorker{name: "reader", client: f.dial("reader-7c1d93be05a64f28")})); !errors.Is(err, holdfast.ErrDenied) {
			t.Errorf("a worker without the right returned %v", err)
		}
	})
}
