package clientgolock_test

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
	"k8s.io/klog/v2"

	"holdfast"
	"holdfast/adaptor/clientgolock"
	"holdfast/engine/cluster"
	"holdfast/internal/testkit/drivertest"
	"holdfast/internal/testkit/lockertest"
)

func TestMain(m *testing.M) {
	klog.LogToStderr(false)
	klog.SetOutput(io.Discard)
	os.Exit(m.Run())
}

func start(t *testing.T) (addr string) {
	addr, end := service()
	t.Cleanup(end)
	return addr
}

func dial(t *testing.T, addr string) *cluster.Client {
	t.Helper()
	c, err := cluster.Dial(t.Context(), addr, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { lockertest.Close(c) })
	return c
}

// election is several candidates of client-go's on one record.
type election struct {
	*testing.T
	mu      sync.Mutex
	history []string
	ended   sync.WaitGroup
	leads   chan string // gets who begins to lead
}

func (e *election) say(line string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.history = append(e.history, line)
}

// stand starts a candidate, which leads until its context ends, and does work
// meanwhile.
func (e *election) stand(ctx context.Context, c *cluster.Client, id string, release bool, work ...func(context.Context)) {
	e.Helper()
	lock, err := clientgolock.New(c, "ns/election", id)
	if err != nil {
		e.Fatal(err)
	}
	le, err := leaderelection.NewLeaderElector(leaderelection.LeaderElectionConfig{
		Lock: lock, ReleaseOnCancel: release,
		// A leader that is cut off ends 1.8 s before its lease does. It would end too
		// late if giving the record back took a second RenewDeadline.
		LeaseDuration: 6 * time.Second, RenewDeadline: 3 * time.Second, RetryPeriod: 200 * time.Millisecond,
		Callbacks: leaderelection.LeaderCallbacks{
			OnStartedLeading: func(ctx context.Context) {
				e.say(id + " leads")
				e.leads <- id
				for _, w := range work {
					w(ctx)
				}
			},
			OnStoppedLeading: func() { e.say(id + " ends") },
		},
	})
	if err != nil {
		e.Fatal(err)
	}
	e.ended.Go(func() { le.Run(ctx) })
}

func (e *election) expect(want ...string) {
	e.Helper()
	e.mu.Lock()
	defer e.mu.Unlock()
	if !slices.Equal(e.history, want) {
		e.Errorf("got  %q\nwant %q", e.history, want)
	}
}

func newElection(t *testing.T) (*election, context.Context) {
	e := &election{T: t, leads: make(chan string, 10)}
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(func() { cancel(); e.ended.Wait() })
	return e, ctx
}

func TestLeaderDies(t *testing.T) {
	t.Parallel()
	addr := start(t)
	e, ctx := newElection(t)
	first, dies := context.WithCancel(ctx)
	e.stand(first, dial(t, addr), "a", false)
	if id := <-e.leads; id != "a" {
		t.Fatal(id)
	}
	second, leaves := context.WithCancel(ctx)
	e.stand(second, dial(t, addr), "b", true)
	died := time.Now()
	dies() // it gives nothing back
	if id := <-e.leads; id != "b" {
		t.Fatal(id)
	}
	if took := time.Since(died); took < 5*time.Second {
		t.Errorf("b led after %v, while a's lease of 6s was good", took)
	}
	leaves() // and gives the record back
	// client-go reports the end only after that, so a waiting candidate could lead first.
	e.ended.Wait()
	e.stand(ctx, dial(t, addr), "c", true)
	if id := <-e.leads; id != "c" {
		t.Fatal(id)
	}
	e.expect("a leads", "a ends", "b leads", "b ends", "c leads")
	c := dial(t, addr)
	l, err := clientgolock.New(c, "ns/election", "observer")
	if err != nil {
		t.Fatal(err)
	}
	if r, _, err := l.Get(ctx); err != nil || r.HolderIdentity != "c" || r.LeaderTransitions != 2 {
		t.Errorf("the record says %+v, %v", r, err)
	}
}

// TestLeaderIsCutOff: it ends before the next one leads, also if it tries to give
// the record back.
//
// With ReleaseOnCancel, client-go waits for the release before it cancels the
// leader's context.
func TestLeaderIsCutOff(t *testing.T) {
	t.Parallel()
	for name, release := range map[string]bool{"keeps the record": false, "gives it back": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			addr := start(t)
			e, ctx := newElection(t)
			line := drivertest.NewProxy(t, addr)
			e.stand(ctx, dial(t, line.Addr()), "a", release)
			if id := <-e.leads; id != "a" {
				t.Fatal(id)
			}
			e.stand(ctx, dial(t, addr), "b", false)
			line.Stall(drivertest.ToServer)
			line.Stall(drivertest.ToClient)
			if id := <-e.leads; id != "b" {
				t.Fatal(id)
			}
			e.expect("a leads", "a ends", "b leads")
			line.Restore()
		})
	}
}

// TestCasebookC33_NextLeadersWorkWaits: client-go gives the leadership back while
// the leader's work still ends. The lock beside the record is given back after it.
func TestCasebookC33_NextLeadersWorkWaits(t *testing.T) {
	t.Parallel()
	addr := start(t)
	e, ctx := newElection(t)
	finish, tokens := make(chan struct{}), make(chan uint64, 2)
	work := func(c *cluster.Client, last <-chan struct{}) func(context.Context) {
		return func(ctx context.Context) {
			_ = c.Locker().Run(ctx, "ns/election", func(ctx context.Context, g *holdfast.Grant) error {
				tokens <- g.Token().Number
				<-ctx.Done()
				<-last
				return nil
			})
		}
	}
	a, b := dial(t, addr), dial(t, addr)
	first, leaves := context.WithCancel(ctx)
	e.stand(first, a, "a", true, work(a, finish))
	<-e.leads
	older := <-tokens
	leaves()
	e.stand(ctx, b, "b", true, work(b, ctx.Done()))
	if id := <-e.leads; id != "b" {
		t.Fatal(id)
	}
	for waits := 0; waits == 0; {
		lock, err := b.Get(ctx, "ns/election", cluster.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		waits = lock.Waiters
	}
	if len(tokens) > 0 {
		t.Error("the next leader's work began while the last one's still ran")
	}
	close(finish)
	if newer := <-tokens; newer <= older {
		t.Errorf("the next leader has token %d after %d", newer, older)
	}
}

// TestRecord holds the record to what client-go asks of it: one of several
// writers wins, and the others are told in its words.
func TestRecord(t *testing.T) {
	t.Parallel()
	addr, ctx := start(t), t.Context()
	client := dial(t, addr)
	var locks [2]*clientgolock.Lock
	for i, id := range []string{"a", "b"} {
		l, err := clientgolock.New(client, "record", id)
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := l.Get(ctx); !apierrors.IsNotFound(err) {
			t.Errorf("no record: %v", err)
		}
		locks[i] = l
	}
	a, b := locks[0], locks[1]
	// The lock itself may be held: the record is beside it.
	grant, err := client.Locker().Acquire(ctx, "record")
	if err != nil {
		t.Fatal(err)
	}
	record := resourcelock.LeaderElectionRecord{HolderIdentity: "a", LeaseDurationSeconds: 15}
	if err := a.Create(ctx, record); err != nil {
		t.Fatal(err)
	}
	if err := b.Create(ctx, record); !apierrors.IsConflict(err) {
		t.Errorf("a second record: %v", err)
	}
	_, before, err := b.Get(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if err := a.Update(ctx, record); err != nil {
		t.Error(err)
	}
	if err := b.Update(ctx, record); !apierrors.IsConflict(err) {
		t.Errorf("an update of an old record: %v", err)
	}
	if got, after, err := b.Get(ctx); err != nil || *got != record || slices.Equal(before, after) {
		t.Errorf("a renewal in the same second is not seen: %+v, %q, %v", got, after, err)
	}
	if err := grant.Release(ctx); err != nil {
		t.Error(err)
	}
	if err := b.Update(ctx, record); err != nil {
		t.Errorf("the record went with the grant: %v", err)
	}
	if _, err := clientgolock.New(client, "", "a"); err == nil {
		t.Error("a lock without a name")
	}
	if _, err := client.Put(ctx, "other", []byte("10.0.0.1"), cluster.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	other, err := clientgolock.New(client, "other", "a")
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := other.Get(ctx); err == nil || apierrors.IsNotFound(err) || errors.Is(err, holdfast.ErrBusy) {
		t.Errorf("a value of somebody else: %v", err)
	}
}
