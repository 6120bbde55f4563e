package server

import (
	"cmp"
	"fmt"
	"net"
	"net/http"
	"net/http/pprof"
	"net/netip"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"holdfast/fence/sequencer"
	"holdfast/server/internal/node"
	"holdfast/server/internal/v1rpc"
)

// serveHTTP serves the client port. While the node starts the process is healthy,
// and everything else is unavailable.
func (s *Server) serveHTTP(w http.ResponseWriter, r *http.Request) {
	if routes := s.routes.Load(); routes != nil {
		routes.ServeHTTP(w, r)
		return
	}
	if r.URL.Path == "/healthz" && (r.Method == http.MethodGet || r.Method == http.MethodHead) {
		plain(w, http.StatusOK, "ok")
		return
	}
	w.Header().Set("Retry-After", "1")
	if reason := "not ready: " + *cmp.Or(s.waitsFor.Load(), new("starting, the node reads its log")); !v1rpc.NotReady(w, r, reason) {
		plain(w, http.StatusServiceUnavailable, reason)
	}
}

func (s *Server) newRoutes(api *v1rpc.API) *http.ServeMux {
	mux := http.NewServeMux()
	api.Register(mux)
	mux.HandleFunc("GET "+sequencer.KeysPath, s.serveKeys)
	mux.HandleFunc("GET /healthz", s.serveHealth)
	mux.HandleFunc("GET /readyz", s.serveReady)
	mux.Handle("GET /metrics", promhttp.HandlerFor(s.cfg.Registry, promhttp.HandlerOpts{Registry: s.cfg.Registry, MaxRequestsInFlight: 8}))
	if s.cfg.Pprof {
		mux.HandleFunc("GET /debug/pprof/", pprof.Index)
		mux.HandleFunc("GET /debug/pprof/cmdline", pprof.Cmdline)
		mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("GET /debug/pprof/symbol", pprof.Symbol)
		mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	}
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, "Holdfast lock service %s\n\nPOST /holdfast.v1.LockService/METHOD with Content-Type: application/json, or gRPC\nGET  /v1/watch /healthz /readyz /metrics /.well-known/jwks.json\n", s.cfg.Version)
	})
	return mux
}

// serveHealth fails when the process should be restarted.
func (s *Server) serveHealth(w http.ResponseWriter, _ *http.Request) {
	select {
	case <-s.node.Done():
		plain(w, http.StatusServiceUnavailable, fmt.Sprintf("the node has ended: %v", s.node.Err()))
	default:
		if node.Hung(s.node) {
			plain(w, http.StatusServiceUnavailable, "the node loop is not making progress")
			return
		}
		plain(w, http.StatusOK, "ok")
	}
}

func (s *Server) serveReady(w http.ResponseWriter, _ *http.Request) {
	if ok, reason := s.service.Ready(); !ok {
		plain(w, http.StatusServiceUnavailable, "not ready: "+reason)
		return
	}
	plain(w, http.StatusOK, "ready")
}

func (s *Server) serveKeys(w http.ResponseWriter, _ *http.Request) {
	jwks := s.keys.Current().JWKS
	if jwks == nil {
		plain(w, http.StatusNotFound, "this server signs no tokens: start it with --sequencer-key FILE")
		return
	}
	w.Header().Set("Content-Type", "application/jwk-set+json")
	w.Header().Set("Cache-Control", "max-age=60")
	_, _ = w.Write(jwks)
}

func plain(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	fmt.Fprintln(w, text)
}

// checkOrigin refuses what a browser was tricked into sending. A page of another
// site can make a browser call a service on this machine: a plain form cannot
// (only JSON and gRPC content types are taken), a script of another origin is
// refused by its Origin or Sec-Fetch-Site header, and a name that an attacker
// points at 127.0.0.1 (DNS rebinding) by its Host header: on loopback, that
// must be an address, localhost, or one of the allowed names.
func checkOrigin(loopback bool, allowed []string, next http.Handler) http.Handler {
	origins := http.NewCrossOriginProtection()
	origins.SetDenyHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		plain(w, http.StatusForbidden, fmt.Sprintf("refused: a call from the web page %s; this service answers only to pages of its own", r.Header.Get("Origin")))
	}))
	return origins.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if loopback && !LocalHost(r.Host, allowed...) {
			plain(w, http.StatusForbidden, fmt.Sprintf("refused: Host is %q, and this server listens on loopback: use an address or localhost", r.Host))
			return
		}
		next.ServeHTTP(w, r)
	}))
}

// LocalHost reports whether a Host header cannot come from DNS rebinding: it
// names an address, localhost, or one of the allowed names, which are in lower
// case. A port at its end does not count. What else of this machine is served
// to browsers asks it too.
func LocalHost(hostport string, allowed ...string) bool {
	host := hostport
	if h, _, err := net.SplitHostPort(hostport); err == nil {
		host = h
	}
	host = strings.TrimSuffix(strings.ToLower(strings.Trim(host, "[]")), ".")
	if _, err := netip.ParseAddr(host); err == nil {
		return true
	}
	return host == "localhost" || strings.HasSuffix(host, ".localhost") || slices.Contains(allowed, host)
}
