package httpgate_test

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"holdfast/fence"
	"holdfast/gate/door"
	"holdfast/gate/httpgate"
	"holdfast/internal/testkit/testutil"
)

func token(n uint64) fence.Token {
	return fence.Token{Domain: fence.Domain{1}, Incarnation: 2, Lock: "invoices", Mode: fence.Exclusive, Number: n}
}

// newDoor returns a door that is armed with token 1.
func newDoor(t *testing.T, c door.Config) *door.Door {
	t.Helper()
	c.Lock, c.Logger = "invoices", quiet
	if c.Marks == nil {
		c.Marks = door.MemoryMarks()
	}
	if c.Bound == 0 {
		c.Bound = 10 * time.Second
	}
	d, err := door.New(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	testutil.Check(t, d.Arm(t.Context(), token(1)))
	return d
}

// serve serves h behind a gate at /, and the gate's endpoint.
func serve(t *testing.T, d *door.Door, o httpgate.Options, http2 bool, h http.HandlerFunc) *httptest.Server {
	t.Helper()
	mux := http.NewServeMux()
	mux.Handle("/", httpgate.Guard(d, o)(h))
	mux.Handle(httpgate.ArmPath, httpgate.Endpoint(d))
	s := httptest.NewUnstartedServer(mux)
	s.EnableHTTP2 = http2
	if http2 {
		s.StartTLS()
	} else {
		s.Start()
	}
	t.Cleanup(s.Close)
	return s
}

func nothing(http.ResponseWriter, *http.Request) {}

// answer is what a client sees of a request.
type answer struct {
	status  int
	kind    string
	problem httpgate.Problem
	header  http.Header
}

func ask(t *testing.T, c *http.Client, method, url string, header http.Header) answer {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header = header
	resp, err := c.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	a := answer{status: resp.StatusCode, kind: resp.Header.Get(httpgate.RefusedHeader), header: resp.Header}
	if a.kind != "" {
		if err := json.NewDecoder(resp.Body).Decode(&a.problem); err != nil {
			t.Fatal(err)
		}
	}
	return a
}

// tokens is a header with these tokens, one a line.
func tokens(values ...string) http.Header { return http.Header{httpgate.Header: values} }

// Each way to be wrong has an answer that a client can tell from the others.
func TestAnswers(t *testing.T) {
	d := newDoor(t, door.Config{})
	s := serve(t, d, httpgate.Options{}, false, nothing)
	if err := d.Arm(t.Context(), token(34)); err != nil {
		t.Fatal(err)
	}
	but := func(change func(*fence.Token)) string {
		o := token(34)
		change(&o)
		return o.String()
	}
	good := token(34).String()
	for name, c := range map[string]struct {
		header http.Header
		status int
		kind   string
	}{
		"right":            {tokens(good), 200, ""},
		"none":             {tokens(), 428, "missing"},
		"empty":            {tokens(""), 400, "malformed"},
		"two":              {tokens(good, good), 400, "malformed"},
		"two in one line":  {tokens(good + ", " + good), 400, "malformed"},
		"a bare number":    {tokens("34"), 400, "malformed"},
		"with a sign":      {tokens("+" + good), 400, "malformed"},
		"hexadecimal":      {tokens("0x5" + good[2:]), 400, "malformed"},
		"above 2^64-1":     {tokens("18446744073709551616" + good[2:]), 400, "malformed"},
		"stale":            {tokens(token(33).String()), 409, "stale"},
		"another domain":   {tokens(but(func(t *fence.Token) { t.Domain[0]++ })), 403, "domain"},
		"another lock":     {tokens(but(func(t *fence.Token) { t.Lock = "other" })), 403, "lock"},
		"another slot":     {tokens(but(func(t *fence.Token) { t.Slot++ })), 403, "slot"},
		"a fork":           {tokens(but(func(t *fence.Token) { t.Incarnation++ })), 403, "fork"},
		"shared":           {tokens(but(func(t *fence.Token) { t.Mode = fence.Shared })), 403, "shared"},
		"a revocation":     {tokens(but(func(t *fence.Token) { t.Mode = fence.Revocation })), 403, "revocation"},
		"right, upgrading": {http.Header{httpgate.Header: {good}, "Connection": {"Upgrade"}, "Upgrade": {"websocket"}}, 501, "upgrade"},
		"right, offering":  {http.Header{httpgate.Header: {good}, "Connection": {"Upgrade"}, "Upgrade": {"h2c"}}, 200, ""},
	} {
		a := ask(t, s.Client(), http.MethodPost, s.URL, c.header)
		if a.status != c.status || a.kind != c.kind || a.problem.Kind != c.kind {
			t.Errorf("%s: the answer is %d %q %+v; want %d %q", name, a.status, a.kind, a.problem, c.status, c.kind)
		}
		if c.kind != "" && (a.header.Get("Content-Type") != "application/problem+json" || a.problem.Status != c.status || a.problem.Detail == "") {
			t.Errorf("%s: the answer is %v %+v; want a problem with status and detail", name, a.header, a.problem)
		}
	}
	if a := ask(t, s.Client(), http.MethodPut, s.URL, tokens(token(33).String())); a.problem.Offered != token(33).String() || a.problem.Seen != good {
		t.Errorf("a stale token gets %+v; want both tokens as text", a.problem)
	}
	a := ask(t, s.Client(), http.MethodPut, s.URL, tokens(token(35).String()))
	if a.status != http.StatusForbidden || a.kind != "unarmed" || a.problem.Seen != good || !strings.Contains(a.problem.Detail, httpgate.ArmPath) {
		t.Errorf("an unarmed token gets %+v; want a refusal that says how to arm", a.problem)
	}
}

// A WebSocket starts with GET, so upgrades must be refused before reads are let
// through.
func TestReadsPassUnlessGuarded(t *testing.T) {
	free := serve(t, newDoor(t, door.Config{}), httpgate.Options{}, false, nothing)
	guarded := serve(t, newDoor(t, door.Config{}), httpgate.Options{Reads: true}, false, nothing)
	for _, method := range []string{http.MethodGet, http.MethodHead, http.MethodOptions} {
		if a := ask(t, free.Client(), method, free.URL, nil); a.status != http.StatusOK {
			t.Errorf("%s without a token got %d, want 200", method, a.status)
		}
		req, _ := http.NewRequestWithContext(t.Context(), method, guarded.URL, nil)
		resp, err := guarded.Client().Do(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusPreconditionRequired {
			t.Errorf("%s without a token got %d where reads are guarded, want 428", method, resp.StatusCode)
		}
	}
	socket := http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}}
	if a := ask(t, free.Client(), http.MethodGet, free.URL, socket); a.status != http.StatusNotImplemented {
		t.Errorf("GET that begins a WebSocket got %d: it could write for ever; want 501", a.status)
	}
	if a := ask(t, free.Client(), http.MethodDelete, free.URL, nil); a.status != http.StatusPreconditionRequired {
		t.Errorf("DELETE without a token got %d, want 428", a.status)
	}
}

// A client that has gone, or a proxy that gave up, is no answer: the request
// counts until its handler has returned.
func TestClientGoesAway(t *testing.T) {
	inside, goOn := make(chan struct{}), make(chan struct{})
	d := newDoor(t, door.Config{Bound: 50 * time.Millisecond})
	s := serve(t, d, httpgate.Options{}, false, func(_ http.ResponseWriter, r *http.Request) {
		close(inside)
		<-r.Context().Done() // the server has noticed
		<-goOn
	})
	ctx, cancel := context.WithCancel(t.Context())
	gone := make(chan error, 1)
	go func() {
		req, _ := http.NewRequestWithContext(ctx, http.MethodPost, s.URL, nil)
		req.Header = tokens(token(1).String())
		_, err := s.Client().Do(req)
		gone <- err
	}()
	<-inside
	cancel()
	<-gone
	gate, err := httpgate.NewRemote(httpgate.RemoteConfig{URL: s.URL, Lock: "invoices", Client: s.Client(), Logger: quiet})
	if err != nil {
		t.Fatal(err)
	}
	var undrained *fence.UndrainedError
	if err := gate.Arm(t.Context(), token(2)); !errors.As(err, &undrained) || !strings.Contains(undrained.By, "token 1 ") {
		t.Fatalf("Arm, while a request without a client is inside, got %v; want it undrained, by token 1", err)
	}
	if a := ask(t, s.Client(), http.MethodPost, s.URL+httpgate.ArmPath, tokens(token(2).String())); a.status != http.StatusServiceUnavailable || a.header.Get("Retry-After") != "1" {
		t.Fatalf("the endpoint answers %d, Retry-After %q; want 503 and 1", a.status, a.header.Get("Retry-After"))
	}
	close(goOn)
	for err = gate.Arm(t.Context(), token(2)); errors.Is(err, fence.ErrUndrained) && t.Context().Err() == nil; {
		err = gate.Arm(t.Context(), token(2))
	}
	if err != nil {
		t.Fatalf("Arm, after the handler has returned, got %v", err)
	}
}

func TestRemoteSaysWhatIsWrong(t *testing.T) {
	for _, c := range []httpgate.RemoteConfig{{}, {URL: "shop.example", Lock: "a"}, {URL: "ftp://a", Lock: "a"}, {URL: "http://a?b", Lock: "a"}, {URL: "http://a"}} {
		if g, err := httpgate.NewRemote(c); !errors.Is(err, fence.ErrMalformed) || g != nil {
			t.Errorf("NewRemote(%+v) gave %v, %v; want ErrMalformed", c, g, err)
		}
	}
	plain := httptest.NewServer(http.NotFoundHandler())
	defer plain.Close()
	gate, err := httpgate.NewRemote(httpgate.RemoteConfig{URL: plain.URL, Lock: "invoices"})
	if err != nil {
		t.Fatal(err)
	}
	if err := gate.Arm(t.Context(), token(1)); err == nil || !strings.Contains(err.Error(), "httpgate.Endpoint") {
		t.Errorf("Arm at a server without a gate got %v; want to be told what is missing", err)
	}
	for query, want := range map[string]int{"?lock=other": 404, "?wait=-1s": 400, "?wait=soon": 400, "?lock=invoices&wait=1s": 204, "": 204} {
		s := serve(t, newDoor(t, door.Config{}), httpgate.Options{}, false, nothing)
		if a := ask(t, s.Client(), http.MethodPost, s.URL+httpgate.ArmPath+query, tokens(token(1).String())); a.status != want {
			t.Errorf("the endpoint answers %q with %d, want %d", query, a.status, want)
		}
	}
}
