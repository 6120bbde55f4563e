package server

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/internal/base/asynclog"
	"holdfast/internal/base/platform/tcptable"
	"holdfast/internal/server/auth"
	"holdfast/internal/server/node"
	"holdfast/internal/server/relay"
	"holdfast/internal/server/service"
	"holdfast/internal/server/signing"
	"holdfast/internal/server/transport"
	"holdfast/internal/server/v1rpc"
	"holdfast/internal/state/nodeloop"
)

// Server is a running node and its ports. It is safe for concurrent use.
type Server struct {
	cfg          Config
	node         *node.Node
	service      *service.Service
	auth         *auth.Authenticator
	keys         *signing.Keys
	tls, peerTLS *portTLS
	tracker      *transport.Tracker
	listener     net.Listener
	http         *http.Server
	peerHTTP     *http.Server // nil without a peer port
	peers        *v1rpc.Peers
	etcd         etcdPort
	relays       relay.Server
	closeRelays  func()                        // nil without a peer port
	routes       atomic.Pointer[http.ServeMux] // nil while the node starts
	waitsFor     atomic.Pointer[string]        // why the node has not started yet
	standard     http.Handler                  // gRPC health and reflection
	stopStandard context.CancelFunc
	metricsAddr  string
	closeMetrics func()

	stop  chan context.Context
	ended chan struct{}
	err   error // set before ended is closed
}

// Start opens the data directory, starts the node and serves its port. It returns
// once the node runs, or ctx ends; [Server.Addr] is then the address to dial. While
// the node starts, the port answers 503 with the reason.
func Start(ctx context.Context, cfg Config) (*Server, error) {
	s := &Server{cfg: cfg.withDefaults(), ended: make(chan struct{}), stop: make(chan context.Context, 1)}
	defer asynclog.Flush(s.cfg.Logger)
	running, cancel := context.WithCancel(context.Background())
	s.standard, s.stopStandard, s.closeMetrics = v1rpc.StandardServices(running, s.ready), cancel, func() {}
	if err := s.start(ctx); err != nil {
		s.etcd.stop(ctx)
		s.stopStandard()
		s.closeMetrics()
		s.tls.close()
		s.peerTLS.close()
		return nil, err
	}
	s.cfg.Logger.Info("serving", "address", s.Addr(), "dir", cfg.Dir, "version", s.cfg.Version, "tls", s.tls != nil)
	return s, nil
}

func (s *Server) start(ctx context.Context) error {
	cfg := s.cfg
	loopback, err := s.prepare(ctx)
	if err != nil {
		return err
	}
	if s.listener, err = cfg.listen(ctx, cfg.Listen); err != nil {
		return fmt.Errorf("cannot listen on %s: %w: is another server running there? Stop it, or choose another address", cfg.Listen, err)
	}
	if ip, err := netip.ParseAddrPort(s.Addr()); !cfg.Insecure && s.tls == nil && (err != nil || !ip.Addr().Unmap().IsLoopback()) {
		_ = s.listener.Close()
		return fmt.Errorf("listen is %q, which resolved to %s: want a loopback address", cfg.Listen, s.Addr())
	}
	s.tracker = transport.NewTracker(cfg.transport)
	if err := cmp.Or(s.listenForMetrics(ctx), s.listenEtcd(ctx)); err != nil {
		_ = s.listener.Close()
		return err
	}
	// With TLS, the certificate already defeats DNS rebinding.
	guarded := s.guardPages(v1rpc.LimitLength(http.HandlerFunc(s.serveHTTP)))
	s.http = s.tracker.NewServer(CheckOrigin(loopback && s.tls == nil, cfg.AllowedHosts, guarded))
	tracked := s.http.ConnContext
	s.http.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		return auth.WithConnection(tracked(ctx, c))
	}
	served := make(chan error, 1)
	go func() { served <- s.serveClients() }()
	if err = s.startNode(ctx); err == nil {
		if err = s.startService(); err != nil {
			err = errors.Join(err, s.node.Stop(context.WithoutCancel(ctx)))
		}
	}
	if err != nil {
		_ = s.http.Close()
		<-served
		s.tracker.Close()
		return err
	}
	go s.run(served)
	return nil
}

func (s *Server) loadCredentials() (err error) {
	operators := auth.Config{TokenFile: s.cfg.OperatorTokenFile, CertNames: s.cfg.OperatorCertNames, ProxyHost: s.proxyHost, Logger: s.cfg.Logger}
	operators.PeerUID = s.cfg.peerUID
	if operators.PeerUID == nil && tcptable.Known && s.cfg.Hooks.Listen == nil { // a test's network is not the kernel's
		operators.PeerUID = func(local net.Addr, remote string) string { return tcptable.Peer(local, remote).UID }
	}
	operators.GuardsNetwork = s.cfg.guardsNetwork()
	if s.cfg.ClientCertsOptional && s.cfg.TLS.CA == "" {
		return errors.New("optional client certificates require the client CA")
	}
	if s.cfg.TLS.CA != "" {
		operators.ClientCAs = func() *x509.CertPool {
			_ = s.tls.set.Refresh() // on failure it logs, and keeps the old files
			return s.tls.set.Server().ClientCAs
		}
	}
	if s.auth, err = auth.New(operators); err != nil {
		return err
	}
	if s.keys, err = signing.Open(s.cfg.SequencerKeys, s.cfg.Logger); err != nil {
		return err
	}
	if s.tls, err = openClientTLS(s.cfg); err != nil {
		return err
	}
	s.peerTLS, err = openPeerTLS(s.cfg)
	return err
}

func (s *Server) startNode(ctx context.Context) error {
	peers, err := s.cfg.listenForPeers(ctx, s.Addr())
	if err != nil {
		return err
	}
	s.peerTLS.members(&peers)
	peers.Waits = func(reason string) { s.waitsFor.Store(&reason) }
	cfg := node.Config{
		Dir: s.cfg.Dir, Tick: s.cfg.Tick, ElectionTimeout: s.cfg.ElectionTimeout, Logger: s.cfg.Logger, Registerer: s.cfg.Registry, Peers: peers,
		MaxSessions: s.cfg.MaxSessions, MaxStateBytes: s.cfg.MaxStateBytes, SnapshotEntries: s.cfg.SnapshotEntries, Hooks: s.cfg.Hooks,
	}
	s.node, err = node.Start(ctx, cfg)
	return err
}

func (s *Server) startService() error {
	cfg := service.Config{Node: s.node, Logger: s.cfg.Logger, Version: s.cfg.Version, Auth: s.auth, Keys: s.keys, AuditBegun: s.cfg.auditBegun, EtcdURL: s.etcd.url}
	cfg.Certificates = s.certificates
	cfg.Exposed = s.cfg.guardsNetwork() && s.listensBeyondLoopback()
	port := s.node.Port()
	if port != nil {
		s.peers = v1rpc.NewPeers(port.RelayLine)
		// Session secrets that arrive over TLS must not go on to the leader without it.
		cfg.Peers, cfg.Forward = s.peers, s.tls == nil || s.peerTLS != nil
		bound, _ := netip.ParseAddrPort(port.Addr().String())
		cfg.OpenPeers = s.peerTLS == nil && !bound.Addr().Unmap().IsLoopback()
	}
	s.service = service.New(cfg)
	if err := cmp.Or(s.cfg.Registry.Register(s.service), s.cfg.Registry.Register(s.tracker)); err != nil {
		return fmt.Errorf("metrics: %w: give each server a registry of its own", err)
	}
	if reason := s.service.DeniesNetwork(); reason != "" && s.node.Status().Ready {
		s.cfg.Logger.Warn("this member is not ready", "reason", reason)
	}
	api := &v1rpc.API{Service: s.service, Auth: s.auth, Peers: s.peers, Logger: s.cfg.Logger}
	if port != nil {
		conns := transport.NewHandoff(s.listener.Addr())
		s.peerHTTP = s.tracker.NewServer(api.PeerHandler(cfg.Forward))
		s.peerHTTP.Protocols.SetHTTP1(false)
		// Forwarded streams share connections, so one that is not read must not fill the window.
		s.peerHTTP.HTTP2.MaxReceiveBufferPerStream, s.peerHTTP.HTTP2.MaxReceiveBufferPerConnection = 256<<10, 4<<20-1
		http2, keys := s.tracker.Split(transport.Reserved{Listener: conns}, nil)
		go func() { _ = s.peerHTTP.Serve(http2) }()
		go s.relays.Serve(transport.Protect(keys), s.service.ServePeerKeyRequest)
		closeKeys := sync.OnceValue(keys.Close)
		if !cfg.Forward {
			_ = closeKeys()
		}
		s.closeRelays = func() { _, _ = conns.Close(), closeKeys() }
		port.ServeRelays(conns.Put)
		go s.sharePresentations(port)
	}
	s.node.OnDrain(s.tracker.Drain)
	s.routes.Store(s.newRoutes(api))
	s.etcd.serve(s.service)
	return nil
}

// run waits for a reason to stop, and shuts everything down.
func (s *Server) run(served <-chan error) {
	ctx := context.Background()
	select {
	case ctx = <-s.stop:
		s.service.HandOver(ctx, s.cfg.HandoverTime)
	case <-s.node.Done():
		s.err = cmp.Or(s.node.Err(), nodeloop.ErrStopped)
		s.cfg.Logger.Error("node stopped; shutting down the server", "error", s.err)
	case err := <-served:
		s.err = fmt.Errorf("client listener failed: %w", err)
		s.node.StepAside(ctx)
	}
	s.service.Stop()
	s.stopStandard()
	s.etcd.stop(ctx)
	s.closePorts(ctx)
	s.relays.Linger(ctx)
	s.closeMetrics()
	if err := s.node.Stop(ctx); err != nil && s.err == nil {
		s.err = fmt.Errorf("the node did not stop cleanly: %w", err)
	}
	if s.closeRelays != nil {
		s.closeRelays()
	}
	s.cfg.Registry.Unregister(s.service)
	s.cfg.Registry.Unregister(s.tracker)
	s.tracker.Close()
	s.tls.close()
	s.peerTLS.close()
	asynclog.Flush(s.cfg.Logger)
	close(s.ended)
}

// closePorts waits up to 5 s for running calls, and closes all connections.
// Shutdown alone would leave each HTTP/2 connection another second.
func (s *Server) closePorts(ctx context.Context) {
	var shutdown sync.WaitGroup
	defer shutdown.Wait()
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	shutdown.Go(func() { _ = s.http.Shutdown(ctx); cancel() })
	for quiet := 0; quiet < 5 && ctx.Err() == nil; quiet++ {
		if <-time.After(10 * time.Millisecond); s.tracker.Active() > 0 {
			quiet = 0
		}
	}
	_ = s.http.Close()
	if s.peerHTTP != nil {
		_ = s.peerHTTP.Close()
		s.peers.Close()
	}
}

// Addr returns the address of the client port, as host:port.
func (s *Server) Addr() string { return s.listener.Addr().String() }

// Beat returns a counter that rises at least once per tick while the node loop
// runs, for process supervisors.
func (s *Server) Beat() uint64 { return s.node.Beat() }

// Wait blocks until the server has stopped. It returns nil after a clean
// [Server.Stop], and the cause otherwise.
func (s *Server) Wait() error {
	<-s.ended
	return s.err
}

// Stop shuts the server down. Short calls finish, waiting calls are told to retry,
// and sessions survive in the data directory. A leader with many clients first moves
// them to its successor, within [Config.HandoverTime] and well before the deadline of ctx.
// If ctx ends first, Stop returns and the shutdown continues. It may be called more than once.
func (s *Server) Stop(ctx context.Context) error {
	select {
	case s.stop <- ctx:
	default: // already stopping
	}
	select {
	case <-s.ended:
		return s.err
	case <-ctx.Done():
		return fmt.Errorf("the server is still stopping: %w", context.Cause(ctx))
	}
}
