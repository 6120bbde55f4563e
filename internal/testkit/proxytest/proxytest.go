// Package proxytest checks that an HTTP proxy is transparent. It sends random
// requests to a server directly and through the proxy, and compares what the
// server received and what the client got back.
package proxytest

import (
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"strconv"
	"sync/atomic"
	"testing"
)

// seedVariable selects the one request to replay.
const seedVariable = "HOLDFAST_PROXY_SEED"

// Config describes the proxy under test.
type Config struct {
	// Start starts the proxy in front of a URL and returns its host:port. The
	// proxy must keep the Host header and accept HTTP/1.1 and cleartext HTTP/2.
	Start func(upstream string) string
	// Token is sent as Fencing-Token with every request.
	Token string
	// MayRefuse reports whether routing may refuse a path. Optional.
	MayRefuse func(path string) bool
}

// A message is a request as the server saw it, or a response as the client did.
type message struct {
	Line, Body      string
	Header, Trailer http.Header
}

func newMessage(line string, header, trailer http.Header, body []byte, err error) message {
	m := message{line, fmt.Sprintf("%d bytes, sum %x, error %v", len(body), sha256.Sum256(body), err), header.Clone(), http.Header{}}
	maps.Copy(m.Trailer, trailer)
	// These describe one connection, or are documented additions.
	for _, name := range []string{"Connection", "Content-Length", "Date", "Expect", "Te", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto"} {
		delete(m.Header, name)
	}
	return m
}

// Protocols returns HTTP/1.1 and cleartext HTTP/2, for a server.
func Protocols() *http.Protocols {
	p := new(http.Protocols)
	p.SetHTTP1(true)
	p.SetUnencryptedHTTP2(true)
	return p
}

// Run compares 300 fixed requests, or 2,000 new ones if HOLDFAST_SOAK is set.
func Run(t *testing.T, c Config) {
	first, count := uint64(1), uint64(300)
	if text := os.Getenv(seedVariable); text != "" {
		seed, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			t.Fatalf("%s: %v", seedVariable, err)
		}
		first, count = seed, 1
	} else if os.Getenv("HOLDFAST_SOAK") != "" {
		first, count = uint64(rand.Uint32()), 2000
	}
	up := &upstream{received: make(chan message, 4)}
	server := httptest.NewUnstartedServer(up)
	server.Config.Protocols, server.Config.DisableGeneralOptionsHandler = Protocols(), true
	server.Start()
	t.Cleanup(server.Close)
	proxy := c.Start(server.URL)
	for seed := first; seed < first+count; seed++ {
		r := newRequest(seed, c.Token)
		r.mayRefuse = r.mayRefuse || c.MayRefuse != nil && c.MayRefuse(r.path)
		if err := up.compare(r, server.Listener.Addr().String(), proxy); err != nil {
			dir, _ := os.Getwd()
			t.Fatalf("%s %s%s (HTTP/2 %t): %v\nreplay: %s=%d go test -tags integration -run '^%s$' %s", r.method, r.path, r.query, r.http2, err, seedVariable, seed, t.Name(), dir)
		}
	}
}

// An upstream records requests, and responds as their X-Respond header says.
type upstream struct {
	calls    atomic.Int64
	received chan message
}

func (u *upstream) compare(r *request, direct, proxy string) error {
	wantResponse, wantRequest, err := u.observe(r, direct)
	if err != nil {
		return fmt.Errorf("sent directly: %w", err)
	}
	response, request, err := u.observe(r, proxy)
	switch {
	case err != nil:
		return fmt.Errorf("through the proxy: %w", err)
	case request == nil && r.mayRefuse && (response.Line == "400" || response.Line == "403"):
		return nil
	case !reflect.DeepEqual(request, wantRequest):
		return fmt.Errorf("status %s, and the upstream received\n%+v, want\n%+v", response.Line, request, wantRequest)
	case !reflect.DeepEqual(response, wantResponse):
		return fmt.Errorf("the client received\n%+v, want\n%+v", response, wantResponse)
	}
	return nil
}

// observe sends r. The request is nil if it did not reach the upstream.
func (u *upstream) observe(r *request, addr string) (response message, request *message, err error) {
	before := u.calls.Load()
	if response, err = r.send(addr); err != nil {
		return response, nil, err
	}
	switch n := u.calls.Load() - before; n {
	case 0:
		return response, nil, nil
	case 1:
		return response, new(<-u.received), nil
	default:
		return response, nil, fmt.Errorf("the request arrived %d times", n)
	}
}

func (u *upstream) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	u.calls.Add(1)
	style, h, control := r.Header.Get("X-Respond"), w.Header(), http.NewResponseController(w)
	h["Content-Type"], h["Set-Cookie"] = r.Header["Content-Type"], []string{"a=1", "b=2"}
	if style == "progress" {
		_ = control.EnableFullDuplex()
		if r.Header.Get("Expect") != "" {
			w.WriteHeader(http.StatusContinue) // a final status would decline the body
		}
		fmt.Fprintln(w, "reading")
		_ = control.Flush()
	}
	body, err := io.ReadAll(r.Body)
	u.received <- newMessage(r.Method+" "+r.Host+" "+r.RequestURI, r.Header, r.Trailer, body, err)
	switch style {
	case "echo":
		h.Set("Content-Length", strconv.Itoa(len(body)))
		_, _ = w.Write(body)
	case "trailer":
		h.Set("Trailer", "X-Length")
		fmt.Fprint(w, "<html>")
		h.Set("X-Length", strconv.Itoa(len(body)))
	case "redirect":
		h.Set("Location", "/a/../b;c?d;e")
		w.WriteHeader(http.StatusSeeOther)
	case "hints":
		w.WriteHeader(http.StatusEarlyHints)
		http.Error(w, "no", http.StatusUnprocessableEntity)
	case "empty":
		w.WriteHeader(http.StatusNoContent)
	}
}
