package httpgate

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"time"

	"holdfast/fence"
	"holdfast/gate/door"
)

// ProxyConfig configures a [Proxy]. Upstream and MaxRequest are required.
type ProxyConfig struct {
	// Upstream is the server's URL. Its path, if any, is prepended to each request's path.
	Upstream string
	// MaxRequest is the maximum time for which the upstream can keep processing a request
	// after its last byte was sent, even if the connection closes. The Doors' MaxRequest
	// must be at least as long.
	MaxRequest time.Duration
	// Reads guards safe methods too, as in [Options].
	Reads bool
	// KeepHost forwards the client's Host header, for upstreams that use virtual hosts or
	// build links from it.
	KeepHost bool
	// TLS configures connections to an https upstream. The default uses the system roots.
	TLS *tls.Config
	// Logger gets a warning for each request that the upstream did not
	// answer. Default slog.Default().
	Logger *slog.Logger
}

// A Proxy is a reverse proxy that guards an API without changes to its server. All
// writes must go through it.
//
// A client disconnect does not cancel a forwarded request. The request counts as in
// flight until the upstream's response is complete. If the connection breaks, or the
// status means that work may continue (202, 408, 499, or 502 and above), it counts
// until MaxRequest after its last byte was sent. So does a request that gets a 500 or 501
// after more than the Door's SlowFailure.
//
// The upstream receives the request's target, headers, body and trailers unchanged,
// apart from hop-by-hop and forwarding headers. A request that cannot be forwarded
// that way is refused with status 400. Addresses of the upstream in the response headers
// Location, Content-Location, Operation-Location, Refresh and Link are changed to the proxy's.
//
// A load balancer behind the proxy must not retry requests: the second attempt's response
// would hide that the first is still running.
//
// The proxy buffers up to 256 KiB of a body before admitting the request, so that a
// slow or paused client does not block others. It waits one second for a body of
// unknown length. The remainder is streamed, and is cut off once a newer holder has
// waited for a quarter of the Door's bound. A truncated request counts as in flight
// for MaxRequest.
type Proxy struct {
	max    time.Duration
	reads  bool
	host   bool // the client's
	target *url.URL
	log    *slog.Logger
	tls    *tls.Config
	pool   *http.Transport // for requests that are not guarded
	exempt *exemptions     // may be nil
}

// NewProxy returns a proxy. The error wraps [fence.ErrMalformed] if c is invalid. It
// sends no request.
func NewProxy(c ProxyConfig) (*Proxy, error) {
	u, err := url.Parse(c.Upstream)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" || u.RawQuery != "" || u.Fragment != "" || u.User != nil {
		return nil, fmt.Errorf("%w: httpgate: Upstream is invalid: want http://HOST:PORT or https://HOST, with an optional path and no query or credentials", fence.ErrMalformed)
	}
	if c.MaxRequest < time.Millisecond || c.MaxRequest > door.MaxBound {
		return nil, fmt.Errorf("%w: httpgate: MaxRequest is %v: want 1ms – %v, the upstream's maximum processing time", fence.ErrMalformed, c.MaxRequest, door.MaxBound)
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	p := &Proxy{max: c.MaxRequest, reads: c.Reads, host: c.KeepHost, target: u, log: c.Logger}
	p.tls = cmp.Or(c.TLS, &tls.Config{}).Clone()
	p.tls.NextProtos = nil // HTTP/1.1 only
	p.pool = &http.Transport{
		DialContext:         (&net.Dialer{Timeout: dialTimeout}).DialContext,
		TLSClientConfig:     p.tls,
		TLSHandshakeTimeout: dialTimeout,
		MaxIdleConnsPerHost: 100,
		IdleConnTimeout:     time.Minute,
		DisableCompression:  true, // responses are forwarded as they are
	}
	return p, nil
}

// Upstream returns the upstream's host and optional port.
func (p *Proxy) Upstream() string { return p.target.Host }

// Guard returns a handler that admits requests through d and forwards them. See
// [Problem] for its error responses.
func (p *Proxy) Guard(d *door.Door) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, ok := single(r); !ok {
			refuse(w, d, errUpgrade)
			return
		}
		r, transport := p.unguardedTransport(r)
		if transport != nil {
			p.forwardUnguarded(w, r, transport)
			return
		}
		p.forward(w, r, d)
	})
}

// Rest returns a handler for unguarded paths. It forwards reads and exempt requests, and
// refuses other writes.
func (p *Proxy) Rest() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r, transport := p.unguardedTransport(r)
		if _, ok := single(r); ok && transport != nil {
			p.forwardUnguarded(w, r, transport)
			return
		}
		http.Error(w, "writes are refused because no gate guards this path", http.StatusForbidden)
	})
}

// forward sends a request on that writes.
func (p *Proxy) forward(w http.ResponseWriter, r *http.Request, d *door.Door) {
	ctx := door.WithCaller(r.Context(), r.RemoteAddr)
	t, err := d.Token(ctx, fence.ToWrite, r.Header.Values(Header))
	if err != nil {
		refuse(w, d, err)
		return
	}
	out, up, ok := p.receive(w, r, d.Bound()/4)
	if !ok {
		return
	}
	defer up.client.end()
	visit, err := d.Enter(ctx, t)
	if err != nil {
		up.beforeResponse(w)
		refuse(w, d, err)
		return
	}
	x := newExchange(r.Context(), p, visit, up, d.SlowFailure())
	defer x.end()
	p.relay(w, out.WithContext(x.ctx), up, x, func(err error) {
		if x.conn != nil {
			err = fmt.Errorf("%w: it may or may not have taken effect: %w", ErrUnanswered, err)
		} else {
			err = fmt.Errorf("%w, so nothing was sent: %w", errUnreachable, err)
		}
		refuse(w, d, err)
	})
}

// forwardUnguarded forwards a request that needs no token.
func (p *Proxy) forwardUnguarded(w http.ResponseWriter, r *http.Request, transport http.RoundTripper) {
	if out, up, ok := p.receive(w, r, 0); ok {
		p.relay(w, out, up, transport, func(err error) {
			http.Error(w, errUnreachable.Error()+": "+err.Error(), http.StatusBadGateway)
		})
	}
}

// receive reads the start of r's body and returns the request to forward. If
// there is none, it has responded. grace is the time that the client gets
// once a newer holder waits.
func (p *Proxy) receive(w http.ResponseWriter, r *http.Request, grace time.Duration) (out *http.Request, up *upload, ok bool) {
	if answerAsLastHop(w, r) {
		return nil, nil, false
	}
	up = newUpload(w, r)
	up.client.grace = grace
	out, _ = single(new(*r))
	target, err := p.upstreamURL(r.URL)
	if err = errors.Join(err, checkConnection(out.Header)); err == nil {
		err = up.readAhead()
	}
	if err != nil {
		http.Error(w, "the gate cannot forward this request: "+err.Error(), http.StatusBadRequest)
		return nil, nil, false
	}
	out.URL, out.Body, out.Trailer = target, io.NopCloser(up), up.trailer
	return out, up, true
}

// relay sends r through transport and copies the response to w, or calls fail.
func (p *Proxy) relay(w http.ResponseWriter, r *http.Request, up *upload, transport http.RoundTripper, fail func(error)) {
	proxy := httputil.ReverseProxy{
		Transport:     transport,
		Rewrite:       p.rewrite,
		FlushInterval: 10 * time.Millisecond, // responses with a length may be streams too
		ErrorLog:      slog.NewLogLogger(p.log.Handler(), slog.LevelDebug),
		ModifyResponse: func(resp *http.Response) error {
			p.rewriteAddresses(r, resp.Header)
			up.beforeResponse(w)
			if h := w.Header(); h["Content-Type"] == nil {
				h["Content-Type"] = nil // with the key present, the server guesses no type
			}
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			up.beforeResponse(w)
			fail(err)
		},
	}
	proxy.ServeHTTP(w, r)
}
