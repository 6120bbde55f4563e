// Package auth identifies callers by their certificates, tokens and passwords.
package auth

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"holdfast/internal/base/input"
)

// Caller identifies the client of a call. A follower sends the exported fields to
// the leader with each call that it forwards. Credentials are never forwarded.
type Caller struct {
	// Addr is the client's host:port. It is the follower's if that runs a release
	// which sends no identity.
	Addr string
	// CertNames are the names in the certificate that was verified at the handshake.
	CertNames []string
	// NoCertificate reports that the port verifies client certificates and the caller
	// presented none. Such a caller needs a policy, and a token or password.
	NoCertificate bool
	// TokenName names the bearer token, as of the last reload of the token file.
	TokenName string
	// TokenSum is the hash of the bearer token, by which the leader looks it up itself.
	TokenSum [sha256.Size]byte
	// Login is the token of a caller of the etcd API. It is not sent to the leader.
	Login string
	// ForwardedStranger is the result of [Caller.IsStranger] at the follower.
	ForwardedStranger bool
	// Forwarded reports that the call came through another member.
	Forwarded bool
	// Proxy describes what shows that the call came through a proxy, such as a
	// header. It is not sent to the leader.
	Proxy string
	// Local is the server's end of the connection, if known. It is not sent to the leader.
	Local net.Addr
	// Connection is shared by the calls of one connection, and may be nil. It is not sent to the leader.
	Connection *Connection

	anyone  bool // the port admits whoever can reach it, over TLS
	exposed bool // the connection crosses a network unencrypted
	chain   []*x509.Certificate
	clear   bool // the token crossed a network unencrypted
}

// Host returns Addr without its port.
func (c Caller) Host() string {
	if host, _, err := net.SplitHostPort(c.Addr); err == nil {
		return host
	}
	return c.Addr
}

// LogValue implements [slog.LogValuer]. It leaves the credentials out.
func (c Caller) LogValue() slog.Value {
	return slog.GroupValue(slog.String("addr", c.Addr), slog.Any("certificate", c.CertNames), slog.String("token", c.TokenName), slog.Bool("forwarded", c.Forwarded))
}

func isLoopback(addr string) bool {
	a, err := netip.ParseAddrPort(addr)
	return err == nil && a.Addr().Unmap().IsLoopback()
}

// Config names the credentials of operators. Without any, a direct caller on the
// server's own machine can be an operator.
type Config struct {
	TokenFile string
	CertNames []string
	// ClientCAs returns the CAs that are trusted now; nil without client certificates.
	ClientCAs func() *x509.CertPool
	// ProxyHost, if set, reports whether a Host header names a proxy.
	ProxyHost func(host string) bool
	// PeerUID returns the user at the other end of a loopback connection, or "". It is nil if the
	// kernel does not tell. Otherwise only root and the server's user are operators without a credential.
	PeerUID func(local net.Addr, remote string) string
	// GuardsNetwork says that TLS does not identify clients, and that other machines are
	// served only under a policy.
	GuardsNetwork bool
	Logger        *slog.Logger
}

// Authenticator checks credentials. The zero value has none configured.
type Authenticator struct {
	cfg          Config
	tokens       atomic.Pointer[[]token]
	generation   atomic.Uint64
	certificates certificates

	mu      sync.Mutex        // serializes reloads
	sum     [sha256.Size]byte // of the token file in use
	lastErr string
}

// New reads the configured credentials.
func New(cfg Config) (*Authenticator, error) {
	a := &Authenticator{cfg: cfg}
	switch {
	case len(cfg.CertNames) > 0 && cfg.ClientCAs == nil:
		return nil, errors.New("operator certificate names require client certificates: set the client CA too")
	case slices.Contains(cfg.CertNames, ""):
		return nil, errors.New("an operator's certificate name is empty: want a name that the certificate has")
	case cfg.TokenFile == "":
		return a, nil
	}
	if err := a.load(); err != nil {
		return nil, fmt.Errorf("operator tokens: %w", err)
	}
	if len(*a.tokens.Load()) == 0 {
		return nil, fmt.Errorf("operator tokens: %s contains no tokens: want lines NAME:TOKEN; generate a token with 'openssl rand -hex 32'", cfg.TokenFile)
	}
	return a, nil
}

// Identify returns the caller at addr. conn is nil without TLS. Identify reads no
// file, because keepalives pass through it.
func (a *Authenticator) Identify(addr, bearerToken string, conn *tls.ConnectionState) Caller {
	c := Caller{Addr: addr, exposed: conn == nil && !isLoopback(addr)}
	if c.clear = bearerToken != "" && c.exposed; bearerToken != "" && !c.clear {
		c.TokenSum = sha256.Sum256([]byte(input.Clean(bearerToken))) // an env file may have left quotes
		c.TokenName = a.tokenName(c.TokenSum)
	} else if c.clear {
		c.TokenSum[0] = 1 // matches no token, so a forwarded call does not pass as anonymous
	}
	if conn != nil && len(conn.VerifiedChains) > 0 {
		leaf := conn.PeerCertificates[0]
		c.chain, c.CertNames = conn.PeerCertificates, slices.Concat([]string{leaf.Subject.CommonName}, leaf.DNSNames, leaf.EmailAddresses)
		for _, u := range leaf.URIs {
			c.CertNames = append(c.CertNames, u.String())
		}
	}
	c.NoCertificate = a.cfg.ClientCAs != nil && conn != nil && len(conn.VerifiedChains) == 0
	c.anyone = a.cfg.GuardsNetwork
	return c
}

// OpenToAnyone says why a server with TLS and without a CA or a policy serves no other machine.
const OpenToAnyone = "callers from other machines are denied, because the server has neither --ca nor an access policy: " +
	"set --ca, or run 'holdfast auth apply' on its machine or with an operator's token; --insecure serves everyone"

// NeedsPolicy returns why c is served only while there is an access policy, or "".
func (a *Authenticator) NeedsPolicy(c Caller) string {
	switch {
	case c.NoCertificate:
		return "a client certificate is required while the cluster has no access policy"
	case c.IsStranger() && a.tokenName(c.TokenSum) == "":
		return OpenToAnyone
	}
	return ""
}

// IsProxyHost reports whether a Host header names a proxy.
func (a *Authenticator) IsProxyHost(host string) bool {
	return a.cfg.ProxyHost != nil && a.cfg.ProxyHost(host)
}

// Operator returns the credential that makes c an operator at this moment. The
// error does not reveal whether a token was known.
func (a *Authenticator) Operator(c Caller) (credential string, err error) {
	if c.Forwarded {
		return "", errors.New("operator calls are not forwarded: call the leader directly")
	}
	if a.cfg.TokenFile == "" && len(a.cfg.CertNames) == 0 {
		if c.Proxy != "" {
			return "", fmt.Errorf("operator calls through a proxy (detected by %s) need a credential: start the server with --operator-token-file, or connect directly from its machine", c.Proxy)
		}
		if !isLoopback(c.Addr) {
			return "", errors.New("operator calls are accepted only from the server's own machine: run the command there, against a loopback address")
		}
		if err := a.checkLocalUser(c); err != nil {
			return "", err
		}
		return "this machine", nil
	}
	if c.clear {
		a.cfg.Logger.Warn("rejected a credential that crossed the network in the clear: replace it, and use TLS", "peer", c.Addr)
	}
	a.Reload()
	if name := a.tokenName(c.TokenSum); name != "" {
		return "token " + name, nil
	}
	for _, name := range a.cfg.CertNames {
		if len(c.chain) > 0 && slices.Contains(c.CertNames, name) {
			if err := a.verify(c.chain); err != nil {
				return "", fmt.Errorf("the operator certificate %q is no longer valid: %w; reconnect with a valid one", name, err)
			}
			return "certificate " + name + c.otherName(name), nil
		}
	}
	return "", errors.New("only operators may do this: present a valid operator credential")
}

// verify repeats the handshake's check, because a connection can outlive its
// certificate and the trust in its CA.
func (a *Authenticator) verify(chain []*x509.Certificate) error {
	opts := x509.VerifyOptions{Roots: a.cfg.ClientCAs(), Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	for _, c := range chain[1:] {
		opts.Intermediates.AddCert(c)
	}
	_, err := chain[0].Verify(opts)
	return err
}
