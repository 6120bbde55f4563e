package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"

	"holdfast/internal/server/transport"
)

// listenForMetrics serves the probes and metrics on Config.MetricsListen, if set.
func (s *Server) listenForMetrics(ctx context.Context) error {
	if s.cfg.MetricsListen == "" {
		return nil
	}
	l, err := s.cfg.listen(ctx, s.cfg.MetricsListen)
	if err != nil {
		return fmt.Errorf("metrics-listen is %q: %w", s.cfg.MetricsListen, err)
	}
	mux := http.NewServeMux()
	for _, path := range []string{"/healthz", "/readyz", "/metrics"} {
		mux.HandleFunc("GET "+path, func(w http.ResponseWriter, r *http.Request) { s.serveHTTP(w, fromMetricsPort(r)) })
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		plain(w, http.StatusNotFound, "this port serves only GET /healthz, /readyz and /metrics")
	})
	srv := s.tracker.NewServer(CheckOrigin(l.Addr().(*net.TCPAddr).IP.IsLoopback(), s.cfg.AllowedHosts, mux))
	done := make(chan struct{})
	s.metricsAddr, s.closeMetrics = l.Addr().String(), func() { _ = srv.Close(); <-done }
	go func() {
		defer close(done)
		if err := srv.Serve(s.tracker.Listen(transport.Reserved{Listener: l})); !errors.Is(err, http.ErrServerClosed) {
			s.cfg.Logger.Error("metrics listener failed", "error", err)
		}
	}()
	s.cfg.Logger.Info("listening for probes and metrics", "metrics_address", s.metricsAddr)
	return nil
}

// MetricsAddr returns the address of the port for probes and metrics, or "" if
// [Config.MetricsListen] is not set.
func (s *Server) MetricsAddr() string { return s.metricsAddr }

// ready reports what /readyz does. It may be called while the node starts.
func (s *Server) ready() bool {
	if s.routes.Load() == nil {
		return false
	}
	ok, _ := s.service.Ready()
	return ok
}
