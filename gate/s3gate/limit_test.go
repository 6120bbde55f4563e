package s3gate_test

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"holdfast/fence"
	"holdfast/gate/s3gate"
	"holdfast/internal/testkit/testutil"
)

// The size was checked only after all writes had been kept and joined.
func TestOversizedObjectIsRefusedEarly(t *testing.T) {
	const limit = s3gate.MaxObject
	s := ofMinio(t, serve(t))
	g := open(t, s)
	testutil.Check(t, put(t.Context(), g, 1, "kept"))
	data := make([]byte, 2*limit)
	for _, c := range []struct{ piece, total int }{{100, 2 * limit}, {1 << 20, 10 * limit}, {2 * limit, 10 * limit}, {1 << 20, limit}} {
		var err error
		used := testutil.Allocated(func() {
			err = g.Do(t.Context(), token(1), func(_ context.Context, u *s3gate.Update) error {
				for range c.total / c.piece {
					_, _ = u.Write(data[:c.piece]) // a function that ignores errors must not publish a part
				}
				return nil
			})
		})
		if !errors.Is(err, fence.ErrMalformed) || used > 2*limit {
			t.Errorf("%+v: got %v after allocating %d MiB", c, err, used>>20)
		}
		t.Logf("%+v: %d MiB", c, used>>20)
		wantPayload(t, s, "kept")
	}
	var err error
	if used := testutil.Allocated(func() { _, err = s3gate.ReadBody(bytes.NewReader(data)) }); err == nil || used > 2*limit {
		t.Errorf("reading: got %v after allocating %d MiB", err, used>>20)
	}
}

func TestStoreThatRejectsQuotedETags(t *testing.T) {
	t.Parallel()
	eachClient(t, func(t *testing.T, connect connector) {
		s := connect(t, serve(t, onPut(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			if strings.HasPrefix(r.Header.Get("If-Match"), `"`) {
				answer(http.StatusPreconditionFailed, "PreconditionFailed")(w, r, next)
				return
			}
			next.ServeHTTP(w, r)
		})))
		_, err := s3gate.New(t.Context(), s3gate.Config{Store: s, Key: "summary", Lock: "invoices", Bound: time.Minute})
		if !errors.Is(err, s3gate.ErrCannotFence) || !strings.Contains(err.Error(), "quoted ETags") {
			t.Errorf("got %v", err)
		}
	})
}
