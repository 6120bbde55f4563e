package server

import (
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"holdfast/internal/driver"
	"holdfast/internal/server/service"
	"holdfast/internal/server/transport"
	"holdfast/internal/server/v1rpc"
)

// guardsNetwork reports whether TLS lets anyone connect, and nobody has asked for that.
func (c Config) guardsNetwork() bool { return !c.TLS.IsZero() && c.TLS.CA == "" && !c.Insecure }

// listensBeyondLoopback reports whether other machines can reach a port for clients.
func (s *Server) listensBeyondLoopback() bool {
	return slices.ContainsFunc(append([]net.Listener{s.listener}, s.etcd.listeners...), func(l net.Listener) bool {
		addr, err := netip.ParseAddrPort(l.Addr().String())
		return err != nil || !addr.Addr().Unmap().IsLoopback()
	})
}

// isProbeOrAPI reports whether a path tells only of the server's health, or leads to the service.
func isProbeOrAPI(path string) bool {
	first, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	if first == "v1" || strings.HasPrefix(first, "holdfast.v1.") {
		return true
	}
	return slices.Contains([]string{"healthz", "readyz", "livez", "health", "grpc.health.v1.Health"}, first)
}

// guardPages refuses the callers that need an access policy while there is none. The
// service does that for API calls; this covers all other routes.
func (s *Server) guardPages(next http.Handler) http.Handler {
	if !s.cfg.ClientCertsOptional && !s.cfg.guardsNetwork() {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		identified := r
		if etcd, ok := r.Context().Value(http.LocalAddrContextKey).(*transport.ConnInfo); ok {
			if r.Method == http.MethodPost { // a call, which needs an error in etcd's format
				next.ServeHTTP(w, r)
				return
			}
			identified = r.WithContext(r.Context())
			identified.TLS = etcd.TLS
		}
		caller := v1rpc.Identify(s.auth, identified)
		if s.auth.NeedsPolicy(caller) == "" || (s.cfg.guardsNetwork() && isProbeOrAPI(r.URL.Path)) {
			next.ServeHTTP(w, r)
			return
		}
		var err error = service.Refuse(driver.Unavailable, "this member is starting")
		if s.routes.Load() != nil {
			err = s.service.AdmitUnderPolicy(r.Context(), caller)
		}
		if err == nil {
			next.ServeHTTP(w, r)
		} else if e := service.Classify(err); e.Kind == driver.Denied && !v1rpc.Deny(w, r, e) {
			plain(w, http.StatusForbidden, e.Msg)
		} else if e.Kind != driver.Denied && !v1rpc.NotReady(w, r, e.Msg) {
			plain(w, http.StatusServiceUnavailable, e.Msg)
		}
	})
}
