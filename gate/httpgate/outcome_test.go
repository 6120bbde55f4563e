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
	"holdfast/internal/testkit/testutil"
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
			s := newProxy(t, newDoor(t, door.Config{Bound: 50 * time.Millisecond, MaxRequest: time.Hour, SlowFailure: time.Hour}), httpgate.ProxyConfig{Upstream: upstream, MaxRequest: time.Hour}, false)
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

// An upstream's own timeout abandoned a statement, and the proxy took its 500 as final.
func TestProxyWaitsAfterASlowFailure(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		status int
		limit  time.Duration
		waits  bool
	}{
		"500":                  {status: 500, waits: true},
		"500 within the limit": {status: 500, limit: time.Hour},
		"200":                  {status: 200},
		"409":                  {status: 409},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			upstream := newUpstream(t, func(w http.ResponseWriter, _ *http.Request) {
				<-time.After(110 * time.Millisecond)
				w.WriteHeader(c.status)
			})
			d := newDoor(t, door.Config{Bound: 50 * time.Millisecond, MaxRequest: time.Hour, SlowFailure: c.limit})
			s := newProxy(t, d, httpgate.ProxyConfig{Upstream: upstream, MaxRequest: time.Hour}, false)
			if a := ask(t, s.Client(), http.MethodPost, s.URL, tokens(token(1).String())); a.status != c.status {
				t.Fatalf("the client got %+v", a)
			}
			if !c.waits {
				armEventually(t, s, 2)
				return
			}
			wantUndrained(t, arm(t, s, 2))
		})
	}
}

func TestArmedWriteIsOneRequest(t *testing.T) {
	d := newDoor(t, door.Config{})
	mux := http.NewServeMux()
	mux.Handle("/", httpgate.Guard(d, httpgate.Options{})(http.HandlerFunc(nothing)))
	mux.Handle(httpgate.ArmPath, httpgate.Endpoint(d))
	var requests atomic.Int32
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		mux.ServeHTTP(w, r)
	}))
	defer s.Close()
	gate := remoteOf(t, s)
	testutil.Check(t, gate.Arm(t.Context(), token(2)))
	for range 10 {
		req := testutil.Must(http.NewRequestWithContext(t.Context(), http.MethodPost, s.URL, nil))(t)
		testutil.Must(gate.Do(token(2), req))(t).Body.Close()
	}
	if n := requests.Load(); n != 11 {
		t.Errorf("one arming and ten writes made %d requests, want 11", n)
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
