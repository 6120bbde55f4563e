package idempotency_test

import (
	"database/sql"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"holdfast/idempotency"
	"holdfast/internal/testkit/testutil"
)

// Frameworks other than Echo cannot be foreseen, so their late response replaces the empty 200.
// test/frameworktest has the tests with Echo.
func TestLateResponseOfAnotherFramework(t *testing.T) {
	databases(t, func(t *testing.T, open func() *sql.DB) {
		keys := testutil.Must(idempotency.NewKeys(t.Context(), open()))(t)
		once := idempotency.Once(keys, idempotency.Options{Owner: idempotency.OneOwner, Logger: quiet})
		for status, wantCalls := range map[int]int{http.StatusPaymentRequired: 1, http.StatusTooManyRequests: 2} {
			calls := 0
			for range 2 {
				w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/charges", nil)
				r.Header.Set(idempotency.Header, http.StatusText(status))
				var kept http.ResponseWriter
				once(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { kept = w })).ServeHTTP(w, r)
				if kept != nil {
					calls++
					kept.WriteHeader(status)
					_, _ = io.WriteString(kept, "no")
				}
				if w.Code != status || w.Body.String() != "no" {
					t.Errorf("got %d %q, want %d", w.Code, w.Body, status)
				}
			}
			if calls != wantCalls {
				t.Errorf("with the status %d, the handler ran %d times", status, calls)
			}
		}
	})
}
