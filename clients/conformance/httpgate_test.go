//go:build integration && linux

package conformance

import (
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/fence"
	"holdfast/gate/door"
	"holdfast/gate/httpgate"
	"holdfast/internal/harness/port"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testutil"
)

// All clients retry an HTTP gate by one rule.
func TestHTTPGate(t *testing.T) {
	for name, run := range map[string]func(*stage){
		"After202":     armsAfterA202,
		"AfterRestart": armsAfterARestart,
		"Retries":      retriesOnlyAnOutage,
		"GivesUp":      stopsRetryingAGate,
		"LongWait":     outlastsAMinute,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			eachLanguage(t, languages, run)
		})
	}
}

func eachLanguage(t *testing.T, languages []language, run func(*stage)) {
	for _, l := range languages {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			s := newStage(t, l)
			s.use(shared, "")
			run(s)
			s.finish()
		})
	}
}

// startGateProxy runs holdfast gate http before an API that answers with status.
func (s *stage) startGateProxy(status int, maxRequest time.Duration) (p *proc.Program, url string) {
	p, addr := s.startGateProxyFor([]string{"--lock", s.lock}, status, maxRequest)
	return p, "http://" + addr
}

// startGateProxyFor is startGateProxy with the flags that name the locks.
func (s *stage) startGateProxyFor(locks []string, status int, maxRequest time.Duration) (p *proc.Program, addr string) {
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
	s.Cleanup(api.Close)
	addr = port.For(s)
	p = &proc.Program{Args: []string{*holdfastProgram, "gate", "http", "--listen", addr, "--upstream", api.URL,
		"--marks", testutil.MemoryDir(s) + "/marks", "--upstream-max-request", maxRequest.String()}}
	p.Args = append(p.Args, locks...)
	check(s, p.Start())
	s.Cleanup(p.Kill)
	must(p.AwaitOutput(regexp.MustCompile("holdfast: guarding")))(s)
	return p, addr
}

func (s *stage) post(url string, token fence.Token, want int) {
	s.Helper()
	req := must(http.NewRequestWithContext(s.ctx, http.MethodPost, url, nil))(s)
	req.Header.Set(httpgate.Header, token.String())
	req.Close = true
	resp := must(http.DefaultClient.Do(req))(s)
	resp.Body.Close()
	if resp.StatusCode != want {
		s.Errorf("token %d got %s, want %d", token.Number, resp.Status, want)
	}
}

// rivalPosts arms and writes as an earlier holder, and returns its token.
func (s *stage) rivalPosts(url string, want int) fence.Token {
	old := s.rivalHolds()
	s.post(url+httpgate.ArmPath, old.grant.Token(), http.StatusNoContent)
	s.post(url, old.grant.Token(), want)
	old.release()
	return old.grant.Token()
}

// armsAfterA202: the gate stays undrained for longer than a lease.
func armsAfterA202(s *stage) { takeOverAfterA202(s, longTTL, nil) }

// outlastsAMinute: an explicit wait extends the minute.
func outlastsAMinute(s *stage) { takeOverAfterA202(s, 70*time.Second, new(hourMs)) }

func takeOverAfterA202(s *stage, maxRequest time.Duration, waitMs *int) {
	a := s.start(longTTL)
	a.anchor().release() // opens the session
	_, url := s.startGateProxy(http.StatusAccepted, maxRequest)
	began := time.Now()
	old := s.rivalPosts(url, http.StatusAccepted)
	r := a.begin(command{Arm: []string{url}, WaitMs: waitMs})
	<-time.After(maxRequest * 3 / 4) // the wait for an event is limited
	r.granted().release()
	if took := time.Since(began); took < maxRequest {
		s.Errorf("armed after only %v", took)
	}
	s.post(url, old, http.StatusConflict)
}

// armsAfterARestart: a killed proxy is unreachable, and then undrained.
func armsAfterARestart(s *stage) {
	a := s.start(longTTL)
	a.anchor().release()
	proxy, url := s.startGateProxy(http.StatusOK, 5*time.Second)
	old := s.rivalPosts(url, http.StatusOK)
	proxy.Kill()
	next := s.rivalHolds()
	r := a.queue(command{Arm: []string{url}})
	next.release()
	// The lock passes on only because the client gives it back after a refused connection.
	s.rivalHolds().release()
	check(s, proxy.Start())
	r.granted().release()
	s.post(url, old, http.StatusConflict)
}

// failingGate returns the URL of a gate whose first answers come from fail, and the number of its requests.
func (s *stage) failingGate(failures int32, fail http.HandlerFunc) (string, *atomic.Int32) {
	d, _ := s.httpGate()
	requests := new(atomic.Int32)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1) <= failures {
			fail(w, r)
			return
		}
		httpgate.Endpoint(d).ServeHTTP(w, r)
	}))
	s.Cleanup(server.Close)
	return server.URL, requests
}

func respondWith(status int, refusal string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if refusal != "" {
			w.Header().Set(httpgate.RefusedHeader, refusal)
		}
		w.WriteHeader(status)
	}
}

func respondUndrained(w http.ResponseWriter, r *http.Request) {
	respondWith(http.StatusServiceUnavailable, door.KindUndrained)(w, r)
	_ = json.NewEncoder(w).Encode(door.Answer{Kind: door.KindUndrained}) // the client may have left
}

func (s *stage) wantNoGrant(r *request) {
	s.Helper()
	if e := r.outcome(); e.Error == "" {
		s.Fatalf("got %+v, want an error", e)
	}
	s.awaitFree()
}

func retriesOnlyAnOutage(s *stage) {
	a := s.start(longTTL)
	a.anchor().release()
	disconnect := func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
	for _, fail := range []http.HandlerFunc{respondWith(502, ""), respondWith(503, ""), respondWith(504, ""), disconnect} {
		url, _ := s.failingGate(3, fail)
		s.wantNoGrant(a.begin(command{Arm: []string{url}, WaitMs: new(0)}))
		a.begin(command{Arm: []string{url}}).granted().release()
	}
	for _, fail := range []http.HandlerFunc{respondWith(404, ""), respondWith(500, ""), respondWith(409, "stale"), respondWith(503, "failed")} {
		url, _ := s.failingGate(1, fail)
		s.wantNoGrant(a.begin(command{Arm: []string{url}}))
	}
	untrusted := httptest.NewUnstartedServer(nil)
	untrusted.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	untrusted.StartTLS()
	defer untrusted.Close()
	s.wantNoGrant(a.begin(command{Arm: []string{untrusted.URL}, WaitMs: new(hourMs)}))
}

// stopsRetryingAGate: the end of the wait, a cancellation and the loss of a kept grant each end the retries.
func stopsRetryingAGate(s *stage) {
	a := s.start(longTTL)
	a.anchor().release()
	url, requests := s.failingGate(1<<30, respondWith(502, ""))
	s.wantNoGrant(a.begin(command{Arm: []string{url}, WaitMs: new(1000)}))
	if n := requests.Load(); n > 10 {
		s.Errorf("%d attempts within a wait of one second", n)
	}
	retrying := func(url string, requests *atomic.Int32) *request {
		requests.Store(0)
		r := a.begin(command{Arm: []string{url}, WaitMs: new(hourMs), Abandonable: true})
		s.until("a retry", func() bool { return requests.Load() > 2 })
		return r
	}
	r := retrying(url, requests)
	r.abandon()
	s.wantNoGrant(r)

	// Only while an older write drains does the client keep its grant between attempts.
	url, requests = s.failingGate(1<<30, respondUndrained)
	r = retrying(url, requests)
	next, attempts := s.rivalQueues(), requests.Load()
	s.until("more retries", func() bool { return requests.Load() > attempts+2 })
	if holders := s.holders(s.lock); !slices.Equal(holders, []string{a.label}) {
		s.Fatalf("the holders are %q, want %s", holders, a.label)
	}
	s.revoke(true)
	next.granted().release()
	s.wantNoGrant(r)

	r = retrying(url, requests)
	r.abandon()
	s.wantNoGrant(r)
}

// The clients of the last release arm the current proxy. Its command stands for its Go client.
func TestReleasedClientsArmTheProxy(t *testing.T) {
	program := testbin.Released(t, testbin.LastRelease(t))
	clients := slices.DeleteFunc(releasedLanguages(t), func(l language) bool { return l.name == "go" })
	eachLanguage(t, clients, func(s *stage) {
		a := s.start(longTTL)
		_, url := s.startGateProxy(http.StatusAccepted, 4*time.Second)
		old := s.rivalPosts(url, http.StatusAccepted)
		g := a.hold(command{Arm: []string{url}})
		s.post(url, old, http.StatusConflict)
		s.post(url, g.token(), http.StatusAccepted)
		g.release()
		next := &proc.Program{Args: []string{program, "run", s.lock, "--server", s.cluster.Endpoints(), "--wait=5m", "--arm", "http=" + url, "--", "true"}}
		check(s, next.Run())
		s.post(url, g.token(), http.StatusConflict)
	})
}
