//go:build integration && linux

package conformance

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/internal/harness/localcluster"
	"holdfast/internal/wire"
	"holdfast/internal/wire/sessionconn"
)

// A proxy stands between one client and each server of a cluster, with the leader first.
// It applies the scenario's rules, and reports every call that breaks the protocol. It
// replaces the servers' addresses in responses with its own, so that no client bypasses it.
type proxy struct {
	s         *stage
	addrs     []string
	host      string          // in the proxy's addresses
	ctx       context.Context // ends with the test
	transport *http.Transport

	frontsMu sync.Mutex
	fronts   []*front

	mu     sync.Mutex
	rules  map[string]rule
	ruled  map[string]int // calls since each rule was set
	calls  []*call
	ledger ledger
}

// A rule handles the calls of one method. It returns the response for the client, or nil
// to break the connection. n counts the calls since the rule was set, from 1.
type rule func(c *call, n int) *response

// A call is one HTTP request or one frame of the client.
type call struct {
	proxy *proxy
	http  *http.Request
	relay *relay // nil unless it is a frame
	// send forwards the call. It returns nil if there is no response.
	send    func(context.Context) *response
	method  string
	body    []byte
	fields  fields
	arrived time.Time
	// ctx ends when the client disconnects.
	ctx context.Context
	// delivered is the response for the client. It is guarded by the proxy's mutex.
	delivered *response
}

type response struct {
	status int
	header http.Header
	body   []byte
}

func (r *response) ok() bool { return r != nil && r.status == http.StatusOK }

func (r *response) kind() string { return r.header.Get("Holdfast-Error-Kind") }

// A front is the proxy's address for one server.
type front struct {
	*httptest.Server
	addr     string
	server   string                 // the address that the server advertises
	upstream atomic.Pointer[string] // the URL that calls go to
}

// newProxy returns a proxy whose addresses have the given name for 127.0.0.1.
func newProxy(s *stage, host string) *proxy {
	ctx, cancel := context.WithCancel(context.Background())
	p := &proxy{s: s, host: host, ctx: ctx, transport: &http.Transport{TLSClientConfig: s.cluster.ClientTLS}, rules: map[string]rule{}, ruled: map[string]int{}, ledger: newLedger()}
	leader := s.leader()
	for _, n := range slices.Concat([]*localcluster.Node{leader}, s.cluster.Others(leader)) {
		p.addrs = append(p.addrs, p.addFront(n).addr)
	}
	s.Cleanup(func() {
		cancel()
		for _, f := range p.allFronts() {
			f.CloseClientConnections()
			f.Close()
		}
		p.transport.CloseIdleConnections()
		if s.Failed() {
			s.Logf("last calls through the proxy:\n%s", p.transcript())
		}
	})
	return p
}

func (p *proxy) addFront(n *localcluster.Node) *front {
	f := &front{server: n.Client}
	f.upstream.Store(new(p.s.cluster.URL(n.Client)))
	f.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == sessionconn.LinesPath {
			p.serveUpgrade(w, r, *f.upstream.Load())
		} else {
			p.serve(w, r, *f.upstream.Load())
		}
	}))
	if client := p.s.cluster.ClientTLS; client == nil {
		f.Start()
	} else {
		certificate := must(tls.LoadX509KeyPair(n.CertFile, n.KeyFile))(p.s)
		f.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}, ClientCAs: client.RootCAs, ClientAuth: tls.RequireAndVerifyClientCert}
		f.Config.ErrorLog = log.New(io.Discard, "", 0) // a scenario connects without a certificate
		f.StartTLS()
	}
	f.addr = fmt.Sprint(p.host, ":", f.Listener.Addr().(*net.TCPAddr).Port)
	p.frontsMu.Lock()
	defer p.frontsMu.Unlock()
	p.fronts = append(p.fronts, f)
	return f
}

func (p *proxy) allFronts() []*front {
	p.frontsMu.Lock()
	defer p.frontsMu.Unlock()
	return slices.Clone(p.fronts)
}

// translate replaces the servers' addresses in JSON.
func (p *proxy) translate(body []byte) []byte {
	for _, f := range p.allFronts() {
		body = bytes.ReplaceAll(body, []byte(strconv.Quote(f.server)), []byte(strconv.Quote(f.addr)))
	}
	return body
}

// upstreamHeader returns a request's header with the reverse translation.
func (p *proxy) upstreamHeader(h http.Header) http.Header {
	h = h.Clone()
	for _, f := range p.allFronts() {
		if h.Get(wire.UnreachedHeader) == f.addr {
			h.Set(wire.UnreachedHeader, f.server)
		}
	}
	return h
}

func (p *proxy) serve(w http.ResponseWriter, r *http.Request, upstream string) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	c := &call{proxy: p, http: r, method: path.Base(r.URL.Path), body: body, ctx: r.Context()}
	c.send = func(ctx context.Context) *response { return p.post(ctx, upstream+r.URL.Path, r.Header, body) }
	handle := p.admit(c)
	if handle == nil {
		handle = c.forward
	}
	res := handle()
	if res == nil || c.ctx.Err() != nil {
		panic(http.ErrAbortHandler)
	}
	p.deliver(c, res)
	p.write(w, res)
}

// admit records a call. It returns the function that applies its rule, or nil if it has none.
func (p *proxy) admit(c *call) (handle func() *response) {
	if err := json.Unmarshal(c.body, &c.fields); err != nil {
		p.s.Errorf("%s %s: %v", c.method, c.body, err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	c.arrived = time.Now()
	p.calls = append(p.calls, c)
	if err := p.ledger.request(c); err != nil {
		p.s.Errorf("%s %s: %v", c.method, c.body, err)
	}
	rule := p.rules[c.method]
	if rule == nil {
		return nil
	}
	p.ruled[c.method]++
	n := p.ruled[c.method]
	return func() *response { return rule(c, n) }
}

// deliver records the response that the client is about to receive.
func (p *proxy) deliver(c *call, res *response) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.delivered = res
	p.ledger.response(c, res)
}

func (p *proxy) write(w http.ResponseWriter, res *response) {
	maps.Copy(w.Header(), res.header)
	w.Header().Del("Content-Length")
	w.WriteHeader(res.status)
	_, _ = w.Write(p.translate(res.body)) // the client may have left
}

func (p *proxy) post(ctx context.Context, url string, header http.Header, body []byte) *response {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return nil
	}
	req.Header = p.upstreamHeader(header)
	res, err := p.transport.RoundTrip(req)
	if err != nil {
		return nil
	}
	defer res.Body.Close()
	if body, err = io.ReadAll(res.Body); err != nil {
		return nil
	}
	return &response{res.StatusCode, res.Header, body}
}

// forward sends the call to its server. It returns nil if there is no response.
func (c *call) forward() *response { return c.send(c.ctx) }

// on sets the rule for a method. nil forwards its calls.
func (p *proxy) on(method string, r rule) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rules[method], p.ruled[method] = r, 0
}

// heal removes all rules. Calls that a rule already holds stay held.
func (p *proxy) heal() {
	p.mu.Lock()
	defer p.mu.Unlock()
	clear(p.rules)
}

func (p *proxy) hasRules() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.rules) > 0
}

// seen returns copies of the calls of a method so far.
func (p *proxy) seen(method string) (calls []call) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.calls {
		if c.method == method {
			calls = append(calls, *c)
		}
	}
	return calls
}

// awaitRenewal waits until a keepalive that arrives from now on succeeds.
func (p *proxy) awaitRenewal() {
	p.s.Helper()
	before := len(p.seen("KeepAlive"))
	p.s.until("a keepalive to succeed", func() bool {
		return slices.ContainsFunc(p.seen("KeepAlive")[before:], func(c call) bool { return c.delivered.ok() })
	})
}

// awaitKeepalive waits for one more keepalive. By then the client has handled the
// response to the one before.
func (p *proxy) awaitKeepalive() {
	p.s.Helper()
	before := len(p.seen("KeepAlive"))
	p.s.until("another keepalive", func() bool { return len(p.seen("KeepAlive")) > before })
}

// checkSessionsEnded requires that the client has left no session to expire.
func (p *proxy) checkSessionsEnded() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, ended := range p.ledger.sessions {
		if !ended {
			p.s.Errorf("the client exited without ending session %s", id)
		}
	}
}

// checkTransport requires that locks were acquired in the way that the language is meant to test.
func (p *proxy) checkTransport() {
	acquires := p.seen("Acquire")
	if len(acquires) > 0 && slices.ContainsFunc(acquires, isFrame) == p.s.language.unary {
		p.s.Error("the client did not use the multiplexed connection")
	}
}

func (p *proxy) transcript() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	var text strings.Builder
	for _, c := range p.calls[max(0, len(p.calls)-40):] {
		result := "no response"
		if res := c.delivered; res != nil {
			result = fmt.Sprint(res.status, " ", res.kind())
		}
		if c.relay != nil {
			result += " (frame)"
		}
		fmt.Fprintf(&text, "%7.3fs %s %s %+v %q: %s\n", c.arrived.Sub(p.calls[0].arrived).Seconds(),
			c.http.Host, c.method, c.fields.Request, c.fields.Lock, result)
	}
	return text.String()
}
