// Package engineconsole serves the web console and the metrics of the PostgreSQL engine. It answers
// the few calls of the server's API that the page makes. It never installs or migrates the engine.
package engineconsole

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"time"

	"holdfast/internal/base/platform/tcptable"
	"holdfast/internal/engine/pgruns"
	"holdfast/internal/server"
	"holdfast/internal/server/auth"
	"holdfast/internal/server/console"
	"holdfast/internal/server/v1rpc"
)

// Exposure says who can reach the console, and so who may read.
type Exposure int

// The kinds of listeners.
const (
	Network  Exposure = iota // only the holders of a token may read
	Loopback                 // local users may read
	Insecure                 // everyone may read
)

// Config describes a console.
type Config struct {
	Store        pgruns.Store
	Exposure     Exposure
	TokenFile    string   // of operators
	AllowedHosts []string // in lower case, without ports
	Logger       *slog.Logger
}

type handler struct {
	db       *database
	auth     *auth.Authenticator
	exposure Exposure
	log      *slog.Logger
}

// NewServer returns a console that is ready to serve. It does not connect to the database yet.
func NewServer(cfg Config) (*http.Server, error) {
	operators := auth.Config{
		TokenFile: cfg.TokenFile,
		ProxyHost: func(host string) bool { return server.IsProxyHost(host, cfg.AllowedHosts) },
		Logger:    cfg.Logger,
	}
	if tcptable.Known {
		operators.PeerUID = func(local net.Addr, remote string) string { return tcptable.Peer(local, remote).UID }
	}
	authenticator, err := auth.New(operators)
	if err != nil {
		return nil, err
	}
	h := &handler{db: newDatabase(cfg.Store, cfg.Logger), auth: authenticator, exposure: cfg.Exposure, log: cfg.Logger}
	mux := http.NewServeMux()
	console.Register(mux)
	h.registerCalls(mux)
	mux.HandleFunc("GET /metrics", h.serveMetrics)
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("ok\n")) })
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Location", "console") // relative, so that it keeps a proxy's prefix
		w.WriteHeader(http.StatusFound)
	})
	identified := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		caller := v1rpc.IdentifyWithRoute(authenticator, r)
		mux.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), callerKey{}, caller)))
	})
	return &http.Server{
		// A page whose name was pointed at this machine has no token, so only a token makes the Host harmless.
		Handler:      server.CheckOrigin(cfg.Exposure != Network, cfg.AllowedHosts, v1rpc.LimitLength(identified)),
		ConnContext:  func(ctx context.Context, _ net.Conn) context.Context { return auth.WithConnection(ctx) },
		ReadTimeout:  10 * time.Second,
		WriteTimeout: 30 * time.Second,
		IdleTimeout:  2 * time.Minute,
		ErrorLog:     slog.NewLogLogger(cfg.Logger.Handler(), slog.LevelDebug),
	}, nil
}

type callerKey struct{}

func callerOf(ctx context.Context) auth.Caller { return ctx.Value(callerKey{}).(auth.Caller) }

// mayRead reports whether the caller may see the locks and jobs.
func (h *handler) mayRead(ctx context.Context) bool {
	if h.exposure != Network {
		return true
	}
	caller := callerOf(ctx)
	_, err := h.auth.Operator(caller)
	return caller.HasToken() && err == nil
}
