package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"holdfast/server/internal/etcdrpc"
	"holdfast/server/internal/service"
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
	host, _, err := net.SplitHostPort(c.EtcdListen)
	if err != nil {
		return fmt.Errorf("etcd-listen is %q: want host:port, such as 127.0.0.1:2379", c.EtcdListen)
	}
	switch loopback, err := OnLoopback(ctx, host); {
	case err != nil:
		return fmt.Errorf("etcd-listen is %q: %w", c.EtcdListen, err)
	case !loopback && !c.Insecure && c.TLS.IsZero():
		return errEtcdExposed(c.EtcdListen)
	case c.Cluster.on() && !c.TLS.IsZero() && c.Cluster.TLS.IsZero():
		return errors.New("etcd-listen with TLS requires TLS between members, because followers forward etcd requests: set peer-cert, peer-key and peer-ca")
	case c.EtcdAdvertise == "" && wildcard(host):
		return fmt.Errorf("etcd-listen is the wildcard %s: set etcd-advertise to the host:port that etcd clients dial", c.EtcdListen)
	case c.EtcdAdvertise == "":
		return nil
	case len(c.EtcdAdvertise) > maxEtcdAdvertise:
		return fmt.Errorf("etcd-advertise has %d bytes: want at most %d", len(c.EtcdAdvertise), maxEtcdAdvertise)
	}
	if err := checkAdvertised(c.EtcdAdvertise); err != nil {
		return fmt.Errorf("etcd-advertise is %q: %w", c.EtcdAdvertise, err)
	}
	return nil
}

func errEtcdExposed(addr string) error {
	return fmt.Errorf("etcd-listen %s is reachable from other machines and has no TLS: set cert and key, use a loopback address, or set insecure", addr)
}

// etcdPort serves the etcd API. The zero value is a port that is turned off.
type etcdPort struct {
	listener net.Listener
	url      string // for the member list
	api      etcdrpc.API
	ready    atomic.Bool // api has its service
	grpc     *grpc.Server
	http     *http.Server
}

// listenEtcd opens the etcd port, which turns clients away until [etcdPort.serve].
func (s *Server) listenEtcd(ctx context.Context) error {
	cfg, p := s.cfg, &s.etcd
	if err := cfg.CheckEtcd(ctx); err != nil || cfg.EtcdListen == "" {
		return err
	}
	l, err := cfg.listen(ctx, cfg.EtcdListen)
	if err != nil {
		return fmt.Errorf("etcd-listen: %w", err)
	}
	bound := l.Addr().(*net.TCPAddr)
	if !bound.IP.IsLoopback() && !cfg.Insecure && s.tls == nil { // the name resolves differently now
		return errors.Join(errEtcdExposed(bound.String()), l.Close())
	}
	host, _, _ := net.SplitHostPort(cfg.EtcdListen) // a certificate may have the name only
	advertised := cmp.Or(cfg.EtcdAdvertise, net.JoinHostPort(host, fmt.Sprint(bound.Port)))
	host, _, _ = net.SplitHostPort(advertised)
	p.listener, p.url = l, s.tls.scheme()+"://"+advertised
	p.api = etcdrpc.API{Auth: s.auth, Tracker: s.tracker, Logger: cfg.Logger, PeerScheme: s.peerTLS.scheme()}
	p.grpc = p.api.NewGRPCServer()
	p.http = s.tracker.NewServer(checkOrigin(bound.IP.IsLoopback() && s.tls == nil, append([]string{hostName(host)}, cfg.AllowedHosts...), p.api.Handler()))
	http2, http1 := s.tracker.Split(readyListener{l, &p.ready}, s.tls.preferringHTTP1())
	go func() { _ = p.grpc.Serve(http2) }() // both end only when stopped
	go func() { _ = p.http.Serve(http1) }()
	return nil
}

func (p *etcdPort) serve(s *service.Service) {
	if p.listener != nil {
		p.api.Service = s
		p.ready.Store(true)
		p.api.Logger.Info("serving the etcd API", "address", p.listener.Addr().String(), "url", p.url)
	}
}

// stop sends clients to other members, lets their calls finish, and closes the port.
func (p *etcdPort) stop(ctx context.Context) {
	if p.listener == nil {
		return
	}
	_ = p.listener.Close()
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

// preferringHTTP1 returns TLS settings under which only gRPC clients, which offer
// nothing else, get HTTP/2. It returns nil for a port without TLS.
func (p *portTLS) preferringHTTP1() *tls.Config {
	if p == nil {
		return nil
	}
	return &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		current := p.set.Server()
		current.NextProtos = []string{"http/1.1", "h2"}
		return current, nil
	}}
}

// EtcdAddr returns the address of the etcd port as host:port, or "" if it is off.
func (s *Server) EtcdAddr() string {
	if s.etcd.listener == nil {
		return ""
	}
	return s.etcd.listener.Addr().String()
}
