package s3gate_test

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"holdfast/gate/s3gate"
)

// The store applies a put and answers that it did not, as it does when
// something between client and store has sent it twice.
func TestCasebookC49_WrittenAndRefused(t *testing.T) {
	t.Parallel()
	eachClient(t, func(t *testing.T, connect connector) {
		var f fault
		s := connect(t, serve(t, f.before))
		g := open(t, s)
		for i, c := range []struct {
			status int
			code   string
		}{
			{http.StatusPreconditionFailed, "PreconditionFailed"}, {http.StatusConflict, "ConditionalRequestConflict"}, {http.StatusNotFound, "NoSuchKey"},
			{http.StatusInternalServerError, "InternalError"}, {http.StatusForbidden, "ExpiredToken"},
		} {
			f.set(1, misreport(c.status, c.code))
			if err := g.Arm(t.Context(), token(uint64(i+1))); err != nil {
				t.Errorf("Arm took effect, was answered %s, and returned %v", c.code, err)
			}
			f.set(1, misreport(c.status, c.code))
			if err := put(t.Context(), g, uint64(i+1), c.code); err != nil {
				t.Errorf("Do took effect, was answered %s, and returned %v", c.code, err)
			}
			wantPayload(t, s, c.code)
		}
		if n := g.Refusals(); len(n) != 0 {
			t.Errorf("refusals are %v: the gate fenced its own writes", n)
		}
	})
}

// A put is under way for longer than anybody waits for it.
func TestCasebookC51_PutArrivesLate(t *testing.T) {
	t.Parallel()
	var f fault
	var d delayed
	s := ofMinio(t, serve(t, f.before))
	a, b := open(t, s), open(t, s)
	if err := put(t.Context(), a, 33, "first"); err != nil {
		t.Fatal(err)
	}
	refused := func(statuses []int) bool {
		return len(statuses) > 0 && !slices.ContainsFunc(statuses, func(s int) bool { return s != http.StatusPreconditionFailed })
	}

	// It was sent again: the one that comes late is refused.
	f.set(1, d.keep)
	if err := put(t.Context(), a, 33, "second"); err != nil {
		t.Fatal(err)
	}
	if err := put(t.Context(), a, 33, "third"); err != nil {
		t.Fatal(err)
	}
	if statuses := d.serve(); !refused(statuses) {
		t.Errorf("the late puts were answered %v; want 412 each", statuses)
	}
	wantPayload(t, s, "third")

	// Nothing gets through: the holder does not know, and the next one arms.
	hasty, err := s3gate.New(t.Context(), s3gate.Config{Store: s, Key: "summary", Lock: "invoices", Bound: time.Second, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	f.set(1<<30, d.keep)
	if err := put(t.Context(), hasty, 33, "late"); !errors.Is(err, s3gate.ErrOutcomeUnknown) {
		t.Fatalf("Do, while its puts are under way: %v; want ErrOutcomeUnknown", err)
	}
	f.set(1<<30, func(w http.ResponseWriter, r *http.Request, next http.Handler) { // one more may be on its way
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		if bytes.Contains(body, []byte("late")) {
			d.keep(w, r, next)
			return
		}
		next.ServeHTTP(w, r)
	})
	if err := b.Arm(t.Context(), token(34)); err != nil {
		t.Fatal(err)
	}
	if statuses := d.serve(); !refused(statuses) {
		t.Errorf("puts of 33 that came after 34 had armed were answered %v; want 412 each", statuses)
	}
	wantPayload(t, s, "third")
}

// The answer to a raise is lost, or comes late, and others write so much meanwhile
// that the object no longer names it. What counts is the mark.
func TestArmBeneathManyWrites(t *testing.T) {
	t.Parallel()
	var f fault
	s := ofMinio(t, serve(t, f.before))
	a, b := open(t, s), open(t, s)
	for _, c := range []struct{ offered, others uint64 }{{33, 33}, {34, 35}} {
		f.set(1, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			next.ServeHTTP(httptest.NewRecorder(), r)
			for range 20 {
				if err := put(t.Context(), b, c.others, "others'"); err != nil {
					t.Errorf("others, with %d: %v", c.others, err)
				}
			}
			panic(http.ErrAbortHandler)
		})
		err := a.Arm(t.Context(), token(c.offered))
		if c.offered < c.others {
			wantStale(t, err, c.offered, c.others)
		} else if err != nil {
			t.Errorf("Arm with %d, beneath 20 writes: %v", c.offered, err)
		}
	}
}

// What a cache says is old. A gate behind one may get nothing done, and does no
// harm.
func TestBehindACache(t *testing.T) {
	t.Parallel()
	var c cache
	server := fake()
	s, cached := ofMinio(t, listen(t, server)), ofMinio(t, listen(t, c.before(server)))
	// The probe and the first write take many requests, so they get a long bound.
	if err := put(t.Context(), open(t, cached), 33, "old"); err != nil {
		t.Fatal(err)
	}
	a, err := s3gate.New(t.Context(), s3gate.Config{Store: cached, Key: "summary", Lock: "invoices", Bound: time.Second, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	c.on.Store(true)
	if _, err := a.Show(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := put(t.Context(), open(t, s), 34, "new"); err != nil {
		t.Fatal(err)
	}
	if err := put(t.Context(), a, 33, "late"); err == nil {
		t.Error("behind a cache, a write with 33 succeeded after one with 34")
	}
	wantPayload(t, s, "new")
}

// A put may be in flight while its repeat, by the gate or by the client, is
// forbidden. That is no proof that nothing will be written.
func TestForbiddenRepeatIsUnknown(t *testing.T) {
	t.Parallel()
	eachClient(t, func(t *testing.T, connect connector) {
		var f fault
		var d delayed
		s := connect(t, serve(t, f.before))
		g := open(t, s)
		if err := put(t.Context(), g, 1, "first"); err != nil {
			t.Fatal(err)
		}
		f.set(1, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			f.set(1, answer(http.StatusForbidden, "AccessDenied"))
			d.keep(w, r, next)
		})
		if err := put(t.Context(), g, 1, "late"); !errors.Is(err, s3gate.ErrOutcomeUnknown) {
			t.Errorf("Do got %v; want ErrOutcomeUnknown", err)
		}
		d.serve()
		wantPayload(t, s, "late")
	})
}

// The object no longer named the version that the put was based on, so even a plain refusal
// was reported as an unknown outcome.
func TestRefusalBeneathManyWrites(t *testing.T) {
	t.Parallel()
	eachClient(t, func(t *testing.T, connect connector) {
		var f fault
		s := connect(t, serve(t, f.before))
		a, b := open(t, s), open(t, s)
		if err := a.Arm(t.Context(), token(33)); err != nil {
			t.Fatal(err)
		}
		f.set(1, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			for range 20 {
				if err := put(t.Context(), b, 34, "successor"); err != nil {
					t.Error(err)
				}
			}
			next.ServeHTTP(w, r)
		})
		wantStale(t, put(t.Context(), a, 33, "late"), 33, 34)
		wantPayload(t, s, "successor")
	})
}
