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

	"holdfast/fence/sequencer"
	"holdfast/internal/driver"
	"holdfast/internal/server/console"
	"holdfast/internal/server/service"
	"holdfast/internal/server/v1rpc"
)

// serveHTTP serves the client port. While the node starts the process is healthy,
// and everything else is unavailable.
func (s *Server) serveHTTP(w http.ResponseWriter, r *http.Request) {
	if strings.HasPrefix(r.URL.Path, "/grpc.") {
		s.standard.ServeHTTP(w, r)
		return
	}
	if routes := s.routes.Load(); routes != nil {
		routes.ServeHTTP(w, r)
		return
	}
	if r.URL.Path == "/healthz" && (r.Method == http.MethodGet || r.Method == http.MethodHead) {
		plain(w, http.StatusOK, "ok")
		return
	}
	w.Header().Set("Retry-After", "1")
	if reason := "not ready: " + *cmp.Or(s.waitsFor.Load(), new("starting, replaying the log")); !v1rpc.NotReady(w, r, reason) {
		plain(w, http.StatusServiceUnavailable, reason)
	}
}

func (s *Server) newRoutes(api *v1rpc.API) *http.ServeMux {
	mux := http.NewServeMux()
	api.Register(mux)
	mux.HandleFunc("GET "+sequencer.KeysPath, s.serveKeys)
	mux.HandleFunc("GET /healthz", s.serveHealth)
	mux.HandleFunc("GET /readyz", s.serveReady)
	mux.Handle("GET /metrics", s.metricsHandler(api))
	mux.HandleFunc("GET /events", func(w http.ResponseWriter, _ *http.Request) {
		plain(w, http.StatusNotFound, "not found: events are served at GET /v1/watch")
	})
	if s.cfg.Console {
		console.Register(mux)
	} else {
		mux.HandleFunc("GET /console", func(w http.ResponseWriter, _ *http.Request) {
			plain(w, http.StatusNotFound, "the console is off: start the server with --console")
		})
	}
	if s.cfg.Pprof {
		mux.HandleFunc("GET /debug/pprof/", api.Profiling(pprof.Index))
		mux.HandleFunc("GET /debug/pprof/cmdline", api.Profiling(pprof.Cmdline))
		mux.HandleFunc("GET /debug/pprof/profile", api.Profiling(pprof.Profile))
		mux.HandleFunc("GET /debug/pprof/symbol", api.Profiling(pprof.Symbol))
		mux.HandleFunc("GET /debug/pprof/trace", api.Profiling(pprof.Trace))
	}
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, "Holdfast lock service %s\n\nPOST /holdfast.v1.LockService/METHOD with Content-Type: application/json, or gRPC\nGET  /v1/watch /v1/frames /healthz /readyz /metrics /.well-known/jwks.json\n", s.cfg.Version)
	})
	return mux
}

// serveHealth fails when the process should be restarted.
func (s *Server) serveHealth(w http.ResponseWriter, _ *http.Request) {
	select {
	case <-s.node.Done():
		plain(w, http.StatusServiceUnavailable, fmt.Sprintf("the node has stopped: %v", s.node.Err()))
	default:
		if s.node.Hung() {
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
		plain(w, http.StatusNotFound, "token signing is not configured: start the server with --sequencer-key FILE")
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

// CheckOrigin refuses what a browser was tricked into sending. A page of another
// site can make a browser call a service on this machine: a plain form cannot
// (only JSON and gRPC content types are taken), a script of another origin is
// refused by its Origin or Sec-Fetch-Site header, and a name that an attacker
// points at 127.0.0.1 (DNS rebinding) by its Host header: on loopback, that
// must be an address, localhost, or one of the allowed names.
func CheckOrigin(loopback bool, allowed []string, next http.Handler) http.Handler {
	origins := http.NewCrossOriginProtection()
	origins.SetDenyHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		plain(w, http.StatusForbidden, fmt.Sprintf("cross-origin request from %q refused", r.Header.Get("Origin")))
	}))
	return origins.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Browsers always name a host. HAProxy's plain health check does not.
		probe := r.Host == "" && (r.URL.Path == "/readyz" || r.URL.Path == "/healthz")
		if loopback && !probe && !LocalHost(r.Host, allowed...) {
			reason := fmt.Sprintf("host %q is not allowed: add it to the server's --allowed-hosts, or connect by IP address or localhost", service.Clip(hostName(r.Host)))
			if !v1rpc.Deny(w, r, service.Deny(driver.HostNotAllowed, "%s", reason)) {
				plain(w, http.StatusForbidden, reason)
			}
			return
		}
		next.ServeHTTP(w, r)
	}))
}

// LocalHost reports whether a Host header is safe from DNS rebinding: it is an IP
// address, localhost, or one of the allowed names, which must be in lower case. The
// port is ignored.
func LocalHost(hostport string, allowed ...string) bool {
	host := hostName(hostport)
	if _, err := netip.ParseAddr(host); err == nil {
		return true
	}
	return host == "localhost" || strings.HasSuffix(host, ".localhost") || slices.Contains(allowed, host)
}

// hostName returns a host in lower case, without its port or final dot.
func hostName(host string) string {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	return strings.TrimSuffix(strings.ToLower(strings.Trim(host, "[]")), ".")
}

// proxyHost reports whether host is one of the additional allowed names. Allowing
// a proxy's name must not make the proxy's clients local operators.
func (s *Server) proxyHost(host string) bool { return IsProxyHost(host, s.cfg.AllowedHosts) }

// IsProxyHost reports whether a Host header is safe only because it is among the allowed names.
func IsProxyHost(host string, allowed []string) bool {
	return slices.Contains(allowed, hostName(host)) && !LocalHost(host)
}
