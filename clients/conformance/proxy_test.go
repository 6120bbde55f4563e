//go:build integration && linux

package conformance

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"holdfast/internal/harness/localcluster"
)

// A proxy stands between one client and each server of a cluster, with the leader first.
// It applies the scenario's rules, and reports every call that breaks the protocol.
type proxy struct {
	s         *stage
	addrs     []string
	ctx       context.Context // ends with the test
	transport *http.Transport

	mu     sync.Mutex
	rules  map[string]rule
	ruled  map[string]int // calls since each rule was set
	calls  []*call
	ledger ledger
}

// A rule handles the calls of one method. It returns the response for the client, or nil
// to break the connection. n counts the calls since the rule was set, from 1.
type rule func(c *call, n int) *response

// A call is one HTTP request of the client.
type call struct {
	proxy   *proxy
	http    *http.Request
	url     string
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

func newProxy(s *stage) *proxy {
	ctx, cancel := context.WithCancel(context.Background())
	p := &proxy{s: s, ctx: ctx, transport: &http.Transport{}, rules: map[string]rule{}, ruled: map[string]int{}, ledger: newLedger()}
	leader, _, err := s.cluster.Leader(s.ctx)
	check(s, err)
	var servers []*httptest.Server
	for _, n := range slices.Concat([]*localcluster.Node{leader}, s.cluster.Others(leader)) {
		upstream := s.cluster.URL(n.Client)
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { p.serve(w, r, upstream) }))
		servers, p.addrs = append(servers, server), append(p.addrs, server.Listener.Addr().String())
	}
	s.Cleanup(func() {
		cancel()
		for _, server := range servers {
			server.Close()
		}
		p.transport.CloseIdleConnections()
		if s.Failed() {
			s.Logf("last calls through the proxy:\n%s", p.transcript())
		}
	})
	return p
}

func (p *proxy) serve(w http.ResponseWriter, r *http.Request, upstream string) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	c := &call{proxy: p, http: r, url: upstream + r.URL.Path, method: path.Base(r.URL.Path), body: body, ctx: r.Context()}
	if err := json.Unmarshal(body, &c.fields); err != nil {
		p.s.Errorf("%s %s: %v", c.method, body, err)
	}
	p.mu.Lock()
	c.arrived = time.Now()
	p.calls = append(p.calls, c)
	if err := p.ledger.request(c); err != nil {
		p.s.Errorf("%s %s: %v", c.method, body, err)
	}
	handle := c.forward
	if rule := p.rules[c.method]; rule != nil {
		p.ruled[c.method]++
		n := p.ruled[c.method]
		handle = func() *response { return rule(c, n) }
	}
	p.mu.Unlock()

	res := handle()
	if res == nil || c.ctx.Err() != nil {
		panic(http.ErrAbortHandler)
	}
	p.mu.Lock()
	c.delivered = res
	p.ledger.response(c, res)
	p.mu.Unlock()
	for name, values := range res.header {
		w.Header()[name] = values
	}
	w.WriteHeader(res.status)
	_, _ = w.Write(res.body) // the client may have left
}

// forward sends the call to its server. It returns nil if there is no response.
func (c *call) forward() *response { return c.forwardIn(c.ctx) }

func (c *call) forwardIn(ctx context.Context) *response {
	req, err := http.NewRequestWithContext(ctx, c.http.Method, c.url, bytes.NewReader(c.body))
	if err != nil {
		return nil
	}
	req.Header = c.http.Header.Clone()
	res, err := c.proxy.transport.RoundTrip(req)
	if err != nil {
		return nil
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		return nil
	}
	return &response{res.StatusCode, res.Header, body}
}

// wait reports whether done is closed before the client disconnects.
func (c *call) wait(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	case <-c.ctx.Done():
		return false
	}
}

// delay reports whether d passes before the client disconnects.
func (c *call) delay(d time.Duration) bool {
	ctx, cancel := context.WithTimeout(c.ctx, d)
	defer cancel()
	<-ctx.Done()
	return c.ctx.Err() == nil
}

// swallow is the rule of a network that loses requests silently.
func swallow(c *call, _ int) *response {
	c.wait(nil)
	return nil
}

// A barrier holds calls until it is opened.
type barrier struct {
	reached, opened chan struct{}
	reach, open     func()
}

func newBarrier() *barrier {
	b := &barrier{reached: make(chan struct{}), opened: make(chan struct{})}
	b.reach, b.open = sync.OnceFunc(func() { close(b.reached) }), sync.OnceFunc(func() { close(b.opened) })
	return b
}

// holdRequest is a rule that forwards calls only when the barrier is open.
func (b *barrier) holdRequest(c *call, _ int) *response {
	b.reach()
	if !c.wait(b.opened) {
		return nil
	}
	return c.forward()
}

// holdResponse is a rule that delivers successful responses only when the barrier is open.
func (b *barrier) holdResponse(c *call, _ int) *response {
	res := c.forward()
	if res.ok() {
		b.reach()
		c.wait(b.opened)
	}
	return res
}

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

func (p *proxy) transcript() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	var text strings.Builder
	for _, c := range p.calls[max(0, len(p.calls)-40):] {
		result := "no response"
		if res := c.delivered; res != nil {
			result = fmt.Sprint(res.status, " ", res.kind())
		}
		fmt.Fprintf(&text, "%7.3fs %s %s %+v %q: %s\n", c.arrived.Sub(p.calls[0].arrived).Seconds(),
			c.http.Host, c.method, c.fields.Request, c.fields.Lock, result)
	}
	return text.String()
}

// refusal is a server's error response.
func refusal(status int, code, kind, outcome string) *response {
	return &response{
		status: status,
		header: http.Header{"Content-Type": {"application/json"}, "Holdfast-Error-Kind": {kind}, "Holdfast-Error-Outcome": {outcome}},
		body: fmt.Appendf(nil, `{"code":%q,"message":"injected","details":[{"type":"holdfast.v1.ErrorInfo","debug":{"kind":%q,"outcome":%q}}]}`,
			code, kind, outcome),
	}
}

// gatewayError is the error page of a load balancer.
func gatewayError(status int) *response {
	return &response{status, http.Header{"Content-Type": {"text/html"}}, []byte("<html>" + http.StatusText(status) + "</html>")}
}

var unavailable = refusal(http.StatusServiceUnavailable, "unavailable", "unavailable", "no")

// transientFailures are the results after which a client must send the same request again.
var transientFailures = []*response{
	nil,
	unavailable,
	refusal(http.StatusTooManyRequests, "resource_exhausted", "overloaded", "no"),
	refusal(http.StatusInternalServerError, "internal", "internal", "unknown"),
	gatewayError(http.StatusBadGateway),
	gatewayError(http.StatusServiceUnavailable),
	gatewayError(http.StatusGatewayTimeout),
}
