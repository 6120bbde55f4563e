package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"holdfast/internal/server/etcdrpc"
	"holdfast/internal/server/service"
)

const (
	// etcdStopGrace is the time that calls on the etcd port have to finish at shutdown.
	etcdStopGrace = 2 * time.Second
	// maxEtcdAdvertise is the longest host name with a port.
	maxEtcdAdvertise = 253 + len(":65535")
)

// CheckEtcd returns an error if EtcdListen and EtcdAdvertise cannot work with the
// other settings. [Start] makes the same check.
func (c Config) CheckEtcd(ctx context.Context) error {
	if c.EtcdListen == "" {
		if c.EtcdAdvertise != "" {
			return errors.New("etcd-advertise requires etcd-listen")
		}
		return nil
	}
	advertised, err := c.etcdDefaultAddr(ctx)
	if err != nil {
		return err
	}
	switch host, _, _ := net.SplitHostPort(c.etcdAddrs()[advertised]); {
	case c.Cluster.on() && !c.TLS.IsZero() && c.Cluster.TLS.IsZero():
		return errors.New("etcd-listen with TLS requires TLS between members, because followers forward etcd requests: set peer-cert, peer-key and peer-ca")
	case c.EtcdAdvertise == "" && wildcard(host):
		return fmt.Errorf("etcd-listen is the wildcard %s: set etcd-advertise to the host:port that etcd clients dial", c.etcdAddrs()[advertised])
	case c.EtcdAdvertise == "":
		return nil
	case strings.Contains(c.EtcdAdvertise, ","):
		return fmt.Errorf("etcd-advertise is the list %q: want the one host:port that all etcd clients can dial", c.EtcdAdvertise)
	case len(c.EtcdAdvertise) > maxEtcdAdvertise:
		return fmt.Errorf("etcd-advertise has %d bytes: want at most %d", len(c.EtcdAdvertise), maxEtcdAdvertise)
	}
	if err := checkAdvertised(c.EtcdAdvertise); err != nil {
		return fmt.Errorf("etcd-advertise is %q: %w", c.EtcdAdvertise, err)
	}
	return nil
}

func (c Config) etcdAddrs() []string { return strings.Split(c.EtcdListen, ",") }

// etcdDefaultAddr checks the addresses of EtcdListen. It returns the index of the one to
// advertise by default, which is the first that other machines can reach, or else 0.
func (c Config) etcdDefaultAddr(ctx context.Context) (index int, err error) {
	for i, addr := range slices.Backward(c.etcdAddrs()) {
		host, _, err := net.SplitHostPort(addr)
		if err != nil {
			return 0, fmt.Errorf("etcd-listen is %q: want host:port, such as 127.0.0.1:2379", addr)
		}
		switch loopback, err := OnLoopback(ctx, host); {
		case err != nil:
			return 0, fmt.Errorf("etcd-listen is %q: %w", addr, err)
		case !loopback && !c.Insecure && c.TLS.IsZero():
			return 0, errEtcdExposed(addr)
		case !loopback:
			index = i
		}
	}
	return index, nil
}

func errEtcdExposed(addr string) error {
	return fmt.Errorf("etcd-listen %s is reachable from other machines and has no TLS: set cert, key and ca, use a loopback address, or set insecure", addr)
}

// etcdPort serves the etcd API. The zero value is a port that is turned off.
type etcdPort struct {
	listeners []net.Listener
	url       string // for the member list
	api       etcdrpc.API
	ready     atomic.Bool // api has its service
	grpc      *grpc.Server
	http      *http.Server
}

// listenEtcd opens the etcd port, which turns clients away until [etcdPort.serve].
func (s *Server) listenEtcd(ctx context.Context) error {
	cfg, p := s.cfg, &s.etcd
	if err := cfg.CheckEtcd(ctx); err != nil || cfg.EtcdListen == "" {
		return err
	}
	loopback, err := p.bind(ctx, cfg, cfg.Insecure || s.tls != nil)
	index, checkErr := cfg.etcdDefaultAddr(ctx)
	if err = cmp.Or(err, checkErr); err != nil {
		p.closeListeners()
		p.listeners = nil
		return err
	}
	host, _, _ := net.SplitHostPort(cfg.etcdAddrs()[index]) // a certificate may have the name only
	advertised := cmp.Or(cfg.EtcdAdvertise, net.JoinHostPort(host, fmt.Sprint(p.listeners[index].Addr().(*net.TCPAddr).Port)))
	p.url = s.tls.scheme() + "://" + advertised
	p.api = etcdrpc.API{
		Auth: s.auth, Tracker: s.tracker, Logger: cfg.Logger, PeerScheme: s.peerTLS.scheme(),
		Metrics: http.HandlerFunc(s.serveHTTP), Hung: func() bool { return s.node.Hung() },
	}
	p.grpc = p.api.NewGRPCServer()
	hosts := append([]string{hostName(advertised)}, cfg.AllowedHosts...)
	p.http = s.tracker.NewServer(CheckOrigin(loopback && s.tls == nil, hosts, s.guardPages(p.api.Handler())))
	for _, l := range p.listeners {
		http2, http1 := s.tracker.Split(readyListener{l, &p.ready}, s.watchClients(s.tls.forEtcdClients()))
		go func() { _ = p.grpc.Serve(http2) }() // both end only when stopped
		go func() { _ = p.http.Serve(http1) }()
	}
	return nil
}

// bind opens the listeners, and reports whether all are on loopback.
func (p *etcdPort) bind(ctx context.Context, cfg Config, mayExpose bool) (loopback bool, err error) {
	loopback = true
	for _, addr := range cfg.etcdAddrs() {
		l, err := cfg.listen(ctx, addr)
		if err != nil {
			return false, fmt.Errorf("etcd-listen: %w", err)
		}
		p.listeners = append(p.listeners, l)
		if loopback = loopback && l.Addr().(*net.TCPAddr).IP.IsLoopback(); !loopback && !mayExpose { // the name resolves differently now
			return false, errEtcdExposed(l.Addr().String())
		}
	}
	return loopback, nil
}

func (p *etcdPort) closeListeners() {
	for _, l := range p.listeners {
		_ = l.Close()
	}
}

func (p *etcdPort) serve(s *service.Service) {
	p.api.Service = s
	p.ready.Store(true)
	for _, l := range p.listeners {
		p.api.Logger.Info("serving the etcd API", "address", l.Addr().String(), "url", p.url)
	}
}

// stop sends clients to other members, lets their calls finish, and closes the port.
func (p *etcdPort) stop(ctx context.Context) {
	if p.listeners == nil {
		return
	}
	p.closeListeners()
	ctx, cancel := context.WithTimeout(ctx, etcdStopGrace)
	defer cancel()
	defer context.AfterFunc(ctx, p.grpc.Stop)()
	var stopped sync.WaitGroup
	stopped.Go(p.grpc.GracefulStop)
	_ = p.http.Shutdown(ctx)
	_ = p.http.Close()
	stopped.Wait()
}

// readyListener closes new connections until the server is ready. etcd clients then
// use another member, whereas an error response would fail their writes.
type readyListener struct {
	net.Listener
	ready *atomic.Bool
}

// Accept implements [net.Listener].
func (l readyListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil || l.ready.Load() {
			return c, err
		}
		_ = c.Close()
	}
}

func (p *portTLS) scheme() string {
	if p == nil {
		return "http"
	}
	return "https"
}

// etcdCiphers are the suites for TLS 1.2: forward secrecy and authenticated encryption.
var etcdCiphers = []uint16{
	tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
	tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
}

// forEtcdClients returns the TLS settings of the etcd port, or nil without TLS. Only
// gRPC clients, which offer nothing else, get HTTP/2. TLS 1.2 is accepted because etcd's
// clients 3.5.0 to 3.5.7 stop there.
func (p *portTLS) forEtcdClients() *tls.Config {
	if p == nil {
		return nil
	}
	return &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		current := p.set.Server()
		current.NextProtos = []string{"http/1.1", "h2"}
		current.MinVersion, current.CipherSuites = tls.VersionTLS12, etcdCiphers
		return current, nil
	}}
}

// EtcdAddr returns the first address of the etcd port as host:port, or "" if it is off.
func (s *Server) EtcdAddr() string {
	if s.etcd.listeners == nil {
		return ""
	}
	return s.etcd.listeners[0].Addr().String()
}
