package s3gate_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"holdfast/fence"
	"holdfast/gate/s3gate"
	"holdfast/internal/testkit/testutil"
)

// A balancer sends the next put of an object twice, which the client cannot see. It answers with
// the refusal of the second copy.
type balancer struct {
	between   atomic.Pointer[func()] // runs after the first copy has landed
	denyReads atomic.Bool
}

func (b *balancer) before(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && b.denyReads.Load() {
			answer(http.StatusForbidden, "AccessDenied")(w, r, nil)
			return
		}
		if r.Header.Get("If-Match") != "" {
			if between := b.between.Swap(nil); between != nil {
				next.ServeHTTP(httptest.NewRecorder(), r)
				(*between)()
				answer(http.StatusPreconditionFailed, "PreconditionFailed")(w, r, nil)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

func (b *balancer) resend(between func()) { b.between.Store(&between) }

// The refusal of the second copy was taken as proof that nothing was written.
func TestResentPutIsNeverCalledUnwritten(t *testing.T) {
	t.Parallel()
	var b balancer
	s := ofMinio(t, serve(t, b.before))
	g := open(t, s)
	testutil.Check(t, g.Arm(t.Context(), token(1)))

	b.resend(func() { b.denyReads.Store(true) })
	if err := putUnarmed(t.Context(), g, 1, "unreadable"); !errors.Is(err, s3gate.ErrOutcomeUnknown) {
		t.Errorf("without a read after the refusal: %v", err)
	}
	b.denyReads.Store(false)

	b.resend(func() {
		for range 17 {
			if err := put(t.Context(), g, 2, "successor"); err != nil {
				t.Error(err)
			}
		}
	})
	if err := putUnarmed(t.Context(), g, 1, "buried"); !errors.Is(err, s3gate.ErrOutcomeUnknown) || fence.KindOf(err) != fence.KindStale {
		t.Errorf("beneath a successor's writes: %v", err)
	}

	b.resend(func() {
		for n := range uint64(17) {
			if err := g.Arm(t.Context(), token(3+n)); err != nil {
				t.Error(err)
			}
		}
	})
	if err := putUnarmed(t.Context(), g, 2, "kept"); err != nil {
		t.Errorf("beneath armings: %v", err)
	}
	wantPayload(t, s, "kept")
}

// A prefix deleted the bodies of a batch that it took for refused, although the manifest named them.
func TestResentManifestKeepsItsBodies(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		others uint64
		reads  bool
	}{{1, false}, {1, true}, {2, false}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			t.Parallel()
			var b balancer
			s := ofMinio(t, serve(t, b.before))
			p := openPrefix(t, s)
			testutil.Check(t, p.Arm(t.Context(), token(1)))
			b.resend(func() {
				for range 17 {
					if err := putAll(t.Context(), p, token(c.others), " later", "b"); err != nil {
						t.Error(err)
					}
				}
			})
			testutil.Check(t, p.Do(t.Context(), token(1), func(ctx context.Context, batch *s3gate.Batch) error {
				if c.reads {
					batch.Old()
				}
				return errors.Join(batch.Put(ctx, "a", []byte("first")), batch.Put(ctx, "b", []byte("first")))
			}))
			wantObjects(t, s, "a=first b=b later")
		})
	}
}
