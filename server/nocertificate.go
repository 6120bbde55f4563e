package server

import (
	"net/http"

	"holdfast/driver"
	"holdfast/server/internal/service"
	"holdfast/server/internal/transport"
	"holdfast/server/internal/v1rpc"
)

// guardPages refuses callers without a client certificate while there is no access
// policy. The service does that for API calls; this covers all other routes.
func (s *Server) guardPages(next http.Handler) http.Handler {
	if !s.cfg.ClientCertsOptional {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn := r.TLS
		if etcd, ok := r.Context().Value(http.LocalAddrContextKey).(*transport.ConnInfo); ok {
			if conn = etcd.TLS; r.Method == http.MethodPost { // a call, which needs an error in etcd's format
				next.ServeHTTP(w, r)
				return
			}
		}
		if !s.auth.LacksCertificate(conn) {
			next.ServeHTTP(w, r)
			return
		}
		var err error = service.Refuse(driver.Unavailable, "this member is starting")
		if s.routes.Load() != nil {
			err = s.service.AdmitWithoutCertificate(r.Context())
		}
		if err == nil {
			next.ServeHTTP(w, r)
		} else if e := service.Classify(err); e.Kind == driver.Denied && !v1rpc.Deny(w, r, e.Msg) {
			plain(w, http.StatusForbidden, e.Msg)
		} else if e.Kind != driver.Denied && !v1rpc.NotReady(w, r, e.Msg) {
			plain(w, http.StatusServiceUnavailable, e.Msg)
		}
	})
}
