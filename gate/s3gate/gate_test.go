package s3gate_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/fence"
	"holdfast/gate/s3gate"
	"holdfast/internal/testkit/testutil"
)

// open opens the gate of the object that faults are for.
func open(t *testing.T, s s3gate.Store) *s3gate.Gate {
	t.Helper()
	g, err := s3gate.New(t.Context(), s3gate.Config{Store: s, Key: "summary", Lock: "invoices", Bound: time.Minute, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// put arms the gate, as a holder does, and writes payload without asking for the old one.
func put(ctx context.Context, g *s3gate.Gate, n uint64, payload string) error {
	if err := g.Arm(ctx, token(n)); err != nil {
		return err
	}
	return putUnarmed(ctx, g, n, payload)
}

func putUnarmed(ctx context.Context, g *s3gate.Gate, n uint64, payload string) error {
	return g.Do(ctx, token(n), func(_ context.Context, u *s3gate.Update) error {
		_, err := u.Write([]byte(payload))
		return err
	})
}

func wantPayload(t *testing.T, s s3gate.Store, want string) {
	t.Helper()
	if got, err := s3gate.Read(t.Context(), s, "summary"); err != nil || string(got) != want {
		t.Fatalf("readers get %q, %v; want %q", got, err, want)
	}
}

func wantStale(t *testing.T, err error, offered, seen uint64) {
	t.Helper()
	var stale *fence.StaleError
	if !errors.As(err, &stale) || stale.Offered != token(offered) || stale.Seen != token(seen) {
		t.Fatalf("got %v; want it refused as stale, offered %d, seen %d", err, offered, seen)
	}
}

// The store applies a put, and the answer is lost; the client sends it again,
// and is refused by its own success.
func TestCasebookC49_LostAnswerIsNoRefusal(t *testing.T) {
	t.Parallel()
	eachClient(t, func(t *testing.T, connect connector) {
		var f fault
		s := connect(t, serve(t, f.before))
		g, next := open(t, s), open(t, s)
		for _, lost := range []int32{1, 2} {
			f.set(lost, lose)
			if err := g.Arm(t.Context(), token(32+uint64(lost))); err != nil {
				t.Fatalf("Arm, with %d answers lost: %v", lost, err)
			}
			f.set(lost, lose)
			payload := fmt.Sprintf("written once, %d answers lost", lost)
			if err := put(t.Context(), g, 32+uint64(lost), payload); err != nil {
				t.Fatalf("Do, with %d answers lost: %v", lost, err)
			}
			wantPayload(t, s, payload)
		}
		// Others have written since: it still was written, and says so.
		f.set(1, func(w http.ResponseWriter, r *http.Request, h http.Handler) {
			h.ServeHTTP(httptest.NewRecorder(), r)
			for _, payload := range []string{"next", "last"} {
				if err := put(t.Context(), next, 35, payload); err != nil {
					t.Errorf("the next holder: %v", err)
				}
			}
			panic(http.ErrAbortHandler)
		})
		if err := put(t.Context(), g, 34, "before the next holder's"); err != nil {
			t.Fatalf("a write that took effect before the next holder's got %v", err)
		}
		wantPayload(t, s, "last")
		if n := g.Refusals(); len(n) != 0 {
			t.Fatalf("refusals are %v: the gate fenced its own write", n)
		}
	})
}

// The same, but it was another's put that came first.
func TestCasebookC49_LostAnswerOfARefusal(t *testing.T) {
	t.Parallel()
	eachClient(t, func(t *testing.T, connect connector) {
		var f fault
		s := connect(t, serve(t, f.before))
		g, next := open(t, s), open(t, s)
		if err := g.Arm(t.Context(), token(33)); err != nil {
			t.Fatal(err)
		}
		f.set(1, func(w http.ResponseWriter, r *http.Request, h http.Handler) {
			if err := put(t.Context(), next, 34, "the next holder's"); err != nil {
				t.Errorf("the next holder: %v", err)
			}
			lose(w, r, h)
		})
		wantStale(t, putUnarmed(t.Context(), g, 33, "late"), 33, 34)
		wantPayload(t, s, "the next holder's")
	})
}

func TestCasebookC50_StoresThatCannotFence(t *testing.T) {
	t.Parallel()
	eachClient(t, func(t *testing.T, connect connector) {
		for name, c := range map[string]struct {
			fault func(http.Handler) http.Handler
			says  string
		}{
			"ignores all":           {ignoring("If-Match", "If-None-Match"), "ignores preconditions (If-None-Match"},
			"ignores If-Match":      {ignoring("If-Match"), "ignores preconditions (If-Match"},
			"ignores If-None-Match": {ignoring("If-None-Match"), "ignores preconditions (If-None-Match"},
			"is not atomic":         {inTwoSteps, "conditional writes are not atomic"},
			"has one ETag for all":  {oneETag, "concurrent conditional puts"},
		} {
			s := connect(t, serve(t, c.fault))
			g, err := s3gate.New(t.Context(), s3gate.Config{Store: s, Key: "summary", Lock: "invoices"})
			if g != nil || !errors.Is(err, s3gate.ErrCannotFence) || !strings.Contains(err.Error(), c.says) {
				t.Errorf("a store that %s: New gave %v, %v; want ErrCannotFence and %q", name, g, err, c.says)
			}
			if _, err := s3gate.Read(t.Context(), s, "summary"); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("a store that %s: New left an object: %v", name, err)
			}
		}
		open(t, connect(t, serve(t)))
	})
}

// A reads, and stalls on its way to the put.
func TestCasebookC51_StalledPutLandsNowhere(t *testing.T) {
	t.Parallel()
	s := ofMinio(t, serve(t))
	a, b := open(t, stopping{s}), open(t, s)
	if err := put(t.Context(), a, 33, "equal"); err != nil {
		t.Fatal(err)
	}
	stalled, resume, late := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	var stall func()
	go func() {
		late <- a.Do(context.WithValue(t.Context(), finalKey{}, &stall), token(33), func(_ context.Context, u *s3gate.Update) error {
			stall = func() {
				stall = nil
				close(stalled)
				<-resume
			}
			_, err := u.Write([]byte("late"))
			return err
		})
	}()
	<-stalled
	if err := b.Arm(t.Context(), token(34)); err != nil {
		t.Fatal(err)
	}
	wantPayload(t, s, "equal")
	if err := put(t.Context(), b, 34, "new"); err != nil {
		t.Fatal(err)
	}
	close(resume)
	wantStale(t, <-late, 33, 34)
	wantPayload(t, s, "new")
}

// An ETag says nothing but what the body is: were the mark not in it, a body
// armed with 33 and the same armed with 34 would be one to the store.
func TestSamePayloadArmedAnewIsAnotherObject(t *testing.T) {
	t.Parallel()
	s := ofMinio(t, serve(t))
	g := open(t, s)
	if err := put(t.Context(), g, 33, "equal"); err != nil {
		t.Fatal(err)
	}
	old, etag, err := s.Get(t.Context(), "summary")
	if err != nil {
		t.Fatal(err)
	}
	if err := g.Arm(t.Context(), token(34)); err != nil {
		t.Fatal(err)
	}
	if err := s.Put(t.Context(), "summary", old, etag); err == nil {
		t.Fatal("a put on condition that 33 is the mark took effect after 34 was armed")
	}
	if err := put(t.Context(), g, 34, "equal"); err != nil {
		t.Fatal(err)
	}
	if err := s.Put(t.Context(), "summary", old, etag); err == nil {
		t.Fatal("the ETag of 33 came back with an equal payload")
	}
	wantStale(t, putUnarmed(t.Context(), g, 33, "equal"), 33, 34)
}

// What a store answers in passing is no verdict on the token.
func TestAnswersThatPass(t *testing.T) {
	t.Parallel()
	eachClient(t, func(t *testing.T, connect connector) {
		var f fault
		s := connect(t, serve(t, f.before))
		g := open(t, s)
		for i, c := range []struct {
			status int
			code   string
		}{
			{http.StatusConflict, "ConditionalRequestConflict"}, {http.StatusNotFound, "NoSuchKey"},
			{http.StatusPreconditionFailed, "PreconditionFailed"}, {http.StatusServiceUnavailable, "SlowDown"},
		} {
			f.set(1, answer(c.status, c.code))
			if err := put(t.Context(), g, uint64(i+1), c.code); err != nil {
				t.Errorf("after one %d %s: %v", c.status, c.code, err)
			}
			wantPayload(t, s, c.code)
		}
		f.set(1, answer(http.StatusForbidden, "AccessDenied"))
		if err := put(t.Context(), g, 4, "forbidden"); err == nil || fence.KindOf(err) != fence.KindNone || errors.Is(err, s3gate.ErrOutcomeUnknown) {
			t.Errorf("after AccessDenied: %v; want an error that is no refusal", err)
		}
		wantPayload(t, s, "SlowDown")
	})
}

// A store that is down for good ends every call in bounded time, and the error
// says whether anything may have been written.
func TestStoreIsDown(t *testing.T) {
	t.Parallel()
	var f fault
	s := ofMinio(t, serve(t, f.before))
	if err := put(t.Context(), open(t, s), 1, "before"); err != nil {
		t.Fatal(err)
	}
	g, err := s3gate.New(t.Context(), s3gate.Config{Store: s, Key: "summary", Lock: "invoices", Bound: time.Second, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	f.set(1<<30, answer(http.StatusServiceUnavailable, "SlowDown"))
	if err := put(t.Context(), g, 1, "lost"); !errors.Is(err, s3gate.ErrOutcomeUnknown) || errors.Is(err, fence.ErrUndrained) {
		t.Errorf("Do: %v; want ErrOutcomeUnknown", err)
	}
	if err := g.Arm(t.Context(), token(2)); !errors.Is(err, fence.ErrUndrained) {
		t.Errorf("Arm: %v; want ErrUndrained", err)
	}
	f.do.Store(nil)
	wantPayload(t, s, "before")
}

// With Do, an export without rows kept the previous payload.
func TestReplaceWithNothingEmptiesThePayload(t *testing.T) {
	s := ofMinio(t, serve(t))
	g, nothing := open(t, s), func(context.Context, io.Writer) error { return nil }
	if err := errors.Join(put(t.Context(), g, 1, "yesterday"), g.Arm(t.Context(), token(2)), g.Replace(t.Context(), token(2), nothing)); err != nil {
		t.Fatal(err)
	}
	wantPayload(t, s, "")
	wantStale(t, g.Replace(t.Context(), token(1), nothing), 1, 2)
}

// An unarmed write raised the mark. It is refused, and an armed one still takes two requests.
func TestUnarmedWriteIsAnnounced(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	s := ofMinio(t, serve(t, func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			requests.Add(1)
			next.ServeHTTP(w, r)
		})
	}))
	g, other := open(t, s), open(t, s)
	testutil.Check(t, g.Arm(t.Context(), token(33)))
	requests.Store(0)
	if err := putUnarmed(t.Context(), g, 33, "armed"); err != nil || requests.Load() != 2 {
		t.Errorf("an armed write got %v after %d requests", err, requests.Load())
	}
	if err := putUnarmed(t.Context(), g, 34, "unarmed"); fence.KindOf(err) != fence.KindUnarmed {
		t.Errorf("an unarmed write got %v", err)
	}
	wantStale(t, putUnarmed(t.Context(), g, 33, "late"), 33, 34)
	wantStale(t, putUnarmed(t.Context(), other, 33, "late"), 33, 34)
	wantPayload(t, s, "armed")
}
