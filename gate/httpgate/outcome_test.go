package httpgate_test

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/fence"
	"holdfast/gate/door"
	"holdfast/gate/httpgate"
)

// http.TimeoutHandler, for one, responds with 503 while its handler goes on.
func TestProxyWaitsAfterInconclusiveStatus(t *testing.T) {
	t.Parallel()
	for status, waits := range map[int]bool{
		200: false, 201: false, 404: false, 409: false, 500: false, 501: false,
		202: true, 408: true, 499: true, 502: true, 503: true, 504: true, 524: true, 599: true,
	} {
		t.Run(strconv.Itoa(status), func(t *testing.T) {
			upstream := newUpstream(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) })
			s := newProxy(t, newDoor(t, door.Config{Bound: 50 * time.Millisecond}), httpgate.ProxyConfig{Upstream: upstream, MaxRequest: time.Hour}, false)
			for range 2 { // the holder itself is not delayed
				if a := ask(t, s.Client(), http.MethodPost, s.URL, tokens(token(1).String())); a.status != status {
					t.Fatalf("the client got %+v", a)
				}
			}
			if waits {
				wantUndrained(t, arm(t, s, 2))
			} else {
				armEventually(t, s, 2)
			}
		})
	}
}

func remoteOf(t *testing.T, s *httptest.Server) *httpgate.Remote {
	t.Helper()
	g, err := httpgate.NewRemote(httpgate.RemoteConfig{URL: s.URL, Lock: "invoices", Client: s.Client(), Logger: quiet})
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// Go's client resends a request with an Idempotency-Key if a reused connection
// breaks. A refusal of the second attempt says nothing about the first.
func TestRefusedRetryIsUnknown(t *testing.T) {
	d := newDoor(t, door.Config{})
	var writes atomic.Int32
	guard := httpgate.Guard(d, httpgate.Options{})(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { writes.Add(1) }))
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/moved" {
			http.Redirect(w, r, "/", http.StatusTemporaryRedirect)
			return
		}
		guard.ServeHTTP(w, r)
		if writes.CompareAndSwap(2, 3) {
			if err := d.Arm(r.Context(), token(2)); err != nil {
				t.Error(err)
			}
			panic(http.ErrAbortHandler)
		}
	}))
	defer s.Close()
	post := func(path string) error {
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, s.URL+path, nil)
		req.Header.Set("Idempotency-Key", "k")
		resp, err := remoteOf(t, s).Do(token(1), req)
		if err == nil {
			resp.Body.Close()
		}
		return err
	}
	if err := post("/"); err != nil {
		t.Fatal(err)
	}
	if err := post("/"); err == nil || errors.Is(err, fence.ErrRefused) {
		t.Errorf("a write that took effect got %v; want an unknown outcome", err)
	}
	if err := post("/moved"); fence.KindOf(err) != fence.KindStale {
		t.Errorf("a stale write that was redirected got %v", err)
	}
}

// After a 301 or 302 the client sends a GET, whose success changes no mark.
func TestRedirectIsNoProof(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			http.Redirect(w, r, "/login", http.StatusFound)
			return
		}
		w.WriteHeader(http.StatusNoContent)
	}))
	defer s.Close()
	if remoteOf(t, s).Arm(t.Context(), token(1)) == nil {
		t.Error("Arm succeeded")
	}
	if remoteOf(t, s).Move(t.Context(), fence.Move{Token: token(1)}) == nil {
		t.Error("Move succeeded")
	}
}

// A load balancer may replace the body of a 504 with its own error page.
func TestUnansweredWithoutItsBody(t *testing.T) {
	err := httpgate.Refusal(&http.Response{Header: http.Header{httpgate.RefusedHeader: {"unanswered"}}, Body: io.NopCloser(strings.NewReader("<html>"))})
	if !errors.Is(err, httpgate.ErrUnanswered) || errors.Is(err, fence.ErrRefused) {
		t.Errorf("got %v; want ErrUnanswered and no refusal", err)
	}
}
