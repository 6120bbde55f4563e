package s3gate_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast/fence"
	"holdfast/gate/s3gate"
)

func wantSwept(t *testing.T, p *s3gate.Prefix, keep time.Duration, removed, waiting int) {
	t.Helper()
	if r, w, err := p.Sweep(t.Context(), keep); r != removed || w != waiting || err != nil {
		t.Fatalf("the sweep removed %d, %d wait, %v; want %d and %d", r, w, err, removed, waiting)
	}
}

// late is a Do that has put its body and not yet its manifest.
func late(t *testing.T, p *s3gate.Prefix, tok fence.Token) (resume func() error) {
	t.Helper()
	if err := p.Arm(t.Context(), tok); err != nil {
		t.Fatal(err)
	}
	stopped, goOn, ended := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	go func() {
		ended <- p.Do(t.Context(), tok, func(ctx context.Context, b *s3gate.Batch) error {
			defer func() {
				close(stopped)
				<-goOn
			}()
			return b.Put(ctx, "late", fmt.Append(nil, tok.Number))
		})
	}()
	<-stopped
	return func() error { close(goOn); return <-ended }
}

// A body that a stalled holder has put is not garbage as long as the holder can
// still name it. Afterwards it is, and readers never see it.
func TestCasebookC51_StalledBodyIsGarbage(t *testing.T) {
	t.Parallel()
	s := ofMinio(t, serve(t))
	p := openPrefix(t, s)
	resume := late(t, p, token(33))
	wantSwept(t, p, 0, 0, 0)
	if err := resume(); err != nil {
		t.Fatal(err)
	}
	wantObjects(t, s, "late=33")

	resume = late(t, p, token(33))
	if err := p.Arm(t.Context(), token(34)); err != nil {
		t.Fatal(err)
	}
	wantSwept(t, p, 0, 1, 0)
	wantObjects(t, s, "late=33")
	wantStale(t, resume(), 33, 34)
	wantObjects(t, s, "late=33")
	if err := putAll(t.Context(), p, token(34), "", "late"); err != nil {
		t.Fatal(err)
	}
	wantSwept(t, p, 0, 1, 0) // what 33 had put, and 34 replaced
	wantObjects(t, s, "late=late")
}

// Who goes by an older manifest can read on until a sweep, and is told then.
func TestSweepKeepsForReaders(t *testing.T) {
	t.Parallel()
	s := ofMinio(t, serve(t))
	p := openPrefix(t, s)
	if err := putAll(t.Context(), p, token(33), "", "a", "b"); err != nil {
		t.Fatal(err)
	}
	old, err := s3gate.ReadPrefix(t.Context(), s, "reports")
	if err != nil {
		t.Fatal(err)
	}
	if err := putAll(t.Context(), p, token(34), "2", "a"); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		wantSwept(t, p, time.Hour, 0, 1)
		if got, err := old.Get(t.Context(), "a"); string(got) != "a" || err != nil {
			t.Fatalf("by the older manifest: %q, %v", got, err)
		}
	}
	wantSwept(t, p, time.Nanosecond, 1, 0) // known for longer than that
	wantSwept(t, p, time.Nanosecond, 0, 0)
	if _, err := old.Get(t.Context(), "a"); !errors.Is(err, s3gate.ErrChanged) {
		t.Errorf("a body that was swept: %v; want ErrChanged", err)
	}
	if got, err := old.Get(t.Context(), "b"); string(got) != "b" || err != nil {
		t.Errorf("a body that is still named: %q, %v", got, err)
	}

	// One that somebody else has removed is damage.
	for key := range s.List(t.Context(), "reports.holdfast-bodies/") {
		if err := s.Delete(t.Context(), key); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := old.Get(t.Context(), "b"); !errors.Is(err, fence.ErrRecord) {
		t.Errorf("a body that is named and gone: %v; want ErrRecord", err)
	}
}

// Holders come and go, some late, while sweeps remove all that they may: whatever
// the manifest names is there.
func TestSweepBesideWriters(t *testing.T) {
	t.Parallel()
	s := ofMinio(t, serve(t))
	p := openPrefix(t, s)
	var writers, sweepers sync.WaitGroup
	var numbers struct {
		sync.Mutex
		next uint64
	}
	var swept int
	quit := make(chan struct{})
	sweepers.Go(func() {
		for {
			n, _, err := p.Sweep(t.Context(), 0)
			if err != nil {
				t.Errorf("a sweep: %v", err)
				return
			}
			swept += n
			select {
			case <-quit:
				return
			default:
			}
		}
	})
	for w := range 4 {
		writers.Go(func() {
			for range 10 {
				numbers.Lock()
				numbers.next++
				tok := token(numbers.next)
				numbers.Unlock()
				for range 3 { // the later ones may be overtaken
					err := putAll(t.Context(), p, tok, fmt.Sprint(tok.Number), fmt.Sprint("of ", w), "of all")
					if err != nil && !errors.Is(err, fence.ErrRefused) {
						t.Errorf("token %d: %v", tok.Number, err)
					}
				}
			}
		})
	}
	writers.Wait()
	close(quit)
	sweepers.Wait()
	c, err := s3gate.ReadPrefix(t.Context(), s, "reports")
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range c.List() {
		if got, err := c.Get(t.Context(), o.Name); err != nil || !strings.HasPrefix(string(got), o.Name) {
			t.Errorf("object %q holds %q, %v", o.Name, got, err)
		}
	}
	if swept == 0 || len(c.List()) < 2 {
		t.Errorf("%d bodies were swept, and %d objects are there: nothing was tested", swept, len(c.List()))
	}
}
