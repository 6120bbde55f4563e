package server

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"holdfast/internal/base/asynclog"
	"holdfast/internal/base/tlsfiles"
	"holdfast/internal/server/node"
	"holdfast/internal/server/transport"
)

// DefaultListen is the default address of the client port.
const DefaultListen = "127.0.0.1:7433"

// DefaultMaxStateBytes is the default of [Config.MaxStateBytes].
const DefaultMaxStateBytes = node.DefaultMaxStateBytes

// DefaultHandoverTime is the default of [Config.HandoverTime]. It lets a stop end before Docker
// kills the process, which it does after 10 s.
const DefaultHandoverTime = 7 * time.Second

// Config configures a [Server]. Only Dir is required.
type Config struct {
	// Listen is the host:port of the client port; default [DefaultListen]. Port 0 picks a
	// free port. It must be a loopback address unless TLS or Insecure is set.
	Listen string
	// EtcdListen is the host:port on which etcd's v3 API is served; default off. It
	// may list several, separated by commas. The same TLS settings and loopback rule
	// apply as for Listen.
	EtcdListen string
	// EtcdAdvertise is the host:port in etcd's member list, which clients dial. It
	// defaults to the first address of EtcdListen that other machines can reach, or
	// else to the first, and is required if that is a wildcard address.
	EtcdAdvertise string
	// MetricsListen is the host:port of an optional port that serves only /healthz,
	// /readyz and /metrics, over plain HTTP and without authentication.
	MetricsListen string
	// Dir is the data directory; see [node.Config.Dir].
	Dir string
	// Logger receives the server's log; default slog.Default(). It is called from a
	// separate goroutine; if it falls far behind, records are dropped.
	Logger *slog.Logger
	// Pprof serves /debug/pprof/, which exposes memory and goroutine profiles to every client.
	Pprof bool
	// Console serves the web console at /console.
	Console bool
	// TLS names the client port's certificate and key. If CA is set, clients must present
	// a certificate that it signed. Otherwise callers from other machines need an access
	// policy or an operator's token. The files are reloaded when they change. The zero
	// value disables TLS.
	TLS tlsfiles.Files
	// ClientCertsOptional lets clients without a certificate use a token or password of
	// the access policy. While there is no policy, they get nothing. It requires TLS.CA,
	// and does not apply to the peer port.
	ClientCertsOptional bool
	// OperatorTokenFile names a file of NAME:TOKEN lines, which is reloaded when it
	// changes. OperatorCertNames lists names in client certificates, and requires TLS.CA.
	// A caller that presents such a certificate, or "Authorization: Bearer TOKEN", is an
	// operator. If neither is set, a loopback caller is an operator unless its request
	// shows that it came through a proxy. On Linux it must be root or the server's user.
	OperatorTokenFile string
	OperatorCertNames []string
	// SequencerKeys lists PEM files with one Ed25519 private key each. The first key
	// signs tokens on request; all public keys are served at /.well-known/jwks.json. The
	// files are reloaded when they change. Use the same keys on every member.
	SequencerKeys []string
	// Insecure allows listening beyond loopback without TLS. Session secrets then cross
	// the network unencrypted. With TLS but neither a CA nor a policy, it serves everyone.
	Insecure bool
	// AllowedHosts lists the names, besides IP addresses and localhost, that a loopback
	// port without TLS accepts in the Host header. Other ports accept any name. A request
	// for one of these names counts as proxied; see OperatorTokenFile.
	AllowedHosts []string
	// MaxSessions, MaxStateBytes, SnapshotEntries, Tick and ElectionTimeout are
	// as in [node.Config].
	MaxSessions     int
	MaxStateBytes   int64
	SnapshotEntries uint64
	Tick            time.Duration
	ElectionTimeout time.Duration
	// HandoverTime is the longest time over which a stopping leader with many clients moves
	// them to its successor; default [DefaultHandoverTime]. If it is negative, they move at once.
	HandoverTime time.Duration
	// Registry gets all metrics and is served at /metrics; default a new one.
	Registry *prometheus.Registry
	// Version is the version that the server reports; default "dev".
	Version string

	// Cluster makes the server a member of a cluster.
	Cluster ClusterConfig

	// Hooks replace parts of the server, such as its network, for tests.
	Hooks node.Hooks

	authorities *authorities

	// For tests.
	transport         transport.Config
	auditBegun        func(call string)
	certificatesEvery time.Duration
	peerUID           func(local net.Addr, remote string) string
}

func (c Config) withDefaults() Config {
	c.Listen = cmp.Or(c.Listen, DefaultListen)
	c.Logger = asynclog.Wrap(cmp.Or(c.Logger, slog.Default()))
	c.transport.Logger, c.transport.MaxConns = c.Logger, cmp.Or(c.transport.MaxConns, c.Hooks.MaxConns)
	if c.Registry == nil {
		c.Registry = prometheus.NewRegistry()
		c.Registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	}
	c.Version = cmp.Or(c.Version, "dev")
	c.HandoverTime = cmp.Or(c.HandoverTime, DefaultHandoverTime)
	hosts := make([]string, 0, len(c.AllowedHosts))
	for _, h := range c.AllowedHosts {
		hosts = append(hosts, hostName(h))
	}
	c.AllowedHosts = hosts
	c.Cluster = c.Cluster.withDefaults()
	c.authorities = new(authorities)
	return c
}

// listen opens one of the server's ports.
func (c Config) listen(ctx context.Context, addr string) (net.Listener, error) {
	if c.Hooks.Listen != nil {
		return c.Hooks.Listen(addr)
	}
	return new(net.ListenConfig).Listen(ctx, "tcp", addr)
}

// checkListen reports whether the address is loopback, and refuses any other
// unless that was asked for.
func checkListen(ctx context.Context, cfg Config) (loopback bool, err error) {
	host, port, err := net.SplitHostPort(cfg.Listen)
	if err != nil {
		return false, fmt.Errorf("listen is %q: want host:port, for example %s: %w", cfg.Listen, DefaultListen, err)
	}
	if _, err := net.DefaultResolver.LookupPort(ctx, "tcp", port); err != nil || port == "" {
		return false, fmt.Errorf("listen is %q: want a port 0 … 65535 after the colon", cfg.Listen)
	}
	loopback, err = OnLoopback(ctx, host)
	switch {
	case err != nil:
		return false, fmt.Errorf("listen is %q: %w", cfg.Listen, err)
	case !loopback && !cfg.Insecure && cfg.TLS.IsZero():
		return false, fmt.Errorf("listen is %q, which other machines can reach, and there is no TLS: set a certificate, its key and a CA for clients, listen on loopback (%s), or set insecure to send session secrets unencrypted", cfg.Listen, DefaultListen)
	}
	return loopback, nil
}

// OnLoopback reports whether every address of host is loopback, so that only
// this machine can connect to it. An empty host stands for all addresses of
// the machine. A name that cannot be resolved is an error.
func OnLoopback(ctx context.Context, host string) (bool, error) {
	if host == "" {
		return false, nil
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.Unmap().IsLoopback(), nil
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return false, err
	}
	for _, ip := range ips {
		if !ip.Unmap().IsLoopback() {
			return false, nil
		}
	}
	return len(ips) > 0, nil
}
