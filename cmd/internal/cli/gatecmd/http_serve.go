package gatecmd

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"holdfast/cmd/internal/cli/daemon"
)

// gateServers are the servers of one proxy, which begin and end together.
type gateServers struct {
	log     *slog.Logger
	stop    func() // from then on a signal has its usual effect
	notes   *daemon.Notifier
	servers []*http.Server
	ended   chan error
}

func (g *gateServers) add(l net.Listener, h http.Handler) {
	s := &http.Server{
		Handler: protectConnection(h), ConnContext: withUsage,
		ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute, Protocols: new(http.Protocols),
		DisableGeneralOptionsHandler: true, // OPTIONS * is for the upstream
		ErrorLog:                     slog.NewLogLogger(g.log.Handler(), slog.LevelDebug),
	}
	s.Protocols.SetHTTP1(true)
	s.Protocols.SetHTTP2(true)
	s.Protocols.SetUnencryptedHTTP2(true)
	if g.ended == nil {
		g.ended = make(chan error, 2)
	}
	g.servers = append(g.servers, s)
	go func() { g.ended <- s.Serve(l) }()
}

// run waits for a signal, or for a server that fails.
func (g *gateServers) run(ctx context.Context, address string) error {
	var beats atomic.Uint64
	g.notes.Ready(address, func() uint64 { return beats.Add(1) })
	var failed error
	select {
	case <-ctx.Done():
		g.log.Info("stopping", "reason", context.Cause(ctx).Error(), "at_most", daemon.StopTimeout.String())
	case failed = <-g.ended:
	}
	return errors.Join(failed, g.end())
}

// end lets requests have their answers. Those that do not in time go on at the
// upstream, and the marks will say so.
func (g *gateServers) end() error {
	g.notes.Stopping()
	defer g.notes.Close()
	g.stop()
	ctx, cancel := context.WithTimeout(context.Background(), daemon.StopTimeout)
	defer cancel()
	var failed error
	for _, s := range g.servers {
		if err := s.Shutdown(ctx); err != nil && ctx.Err() == nil {
			failed = errors.Join(failed, err)
		}
	}
	return failed
}
