package s3gate_test

import (
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/gate/s3gate"
)

func openQuickly(t *testing.T, s s3gate.Store) error {
	_, err := s3gate.New(t.Context(), s3gate.Config{Store: s, Key: "summary", Lock: "invoices", QuickProbe: true, Bound: time.Minute})
	return err
}

// onPut lets handle answer every put.
func onPut(handle func(http.ResponseWriter, *http.Request, http.Handler)) func(http.Handler) http.Handler {
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPut {
				handle(w, r, next)
			} else {
				next.ServeHTTP(w, r)
			}
		})
	}
}

func TestQuickProbe(t *testing.T) {
	t.Parallel()
	var probes atomic.Int32
	s := ofMinio(t, serve(t, onPut(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.URL.Path != guarded {
			probes.Add(1)
		}
		if r.Header.Get("Content-Md5") == "" {
			t.Errorf("the put of %s has no checksum, which Object Lock requires", r.URL.Path)
		}
		next.ServeHTTP(w, r)
	})))
	if err := openQuickly(t, s); err != nil || probes.Load() != 1 {
		t.Errorf("got %v after %d probes, want one", err, probes.Load())
	}
	if err := openQuickly(t, ofMinio(t, serve(t, ignoring("If-Match")))); !errors.Is(err, s3gate.ErrCannotFence) {
		t.Errorf("a store that ignores If-Match: got %v", err)
	}
}

// Every permanent failure of the probe was blamed on the store's preconditions.
func TestWrongSettingsAreNotBlamedOnTheStore(t *testing.T) {
	t.Parallel()
	eachClient(t, func(t *testing.T, connect connector) {
		for code, status := range map[string]int{"InvalidAccessKeyId": 403, "AccessDenied": 403, "NoSuchBucket": 404, "InvalidToken": 400} {
			err := openQuickly(t, connect(t, serve(t, onPut(answer(status, code)))))
			if err == nil || errors.Is(err, s3gate.ErrCannotFence) || !strings.Contains(err.Error(), code) {
				t.Errorf("%s: got %v", code, err)
			}
		}
	})
}
