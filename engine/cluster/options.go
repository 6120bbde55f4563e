package cluster

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"time"

	"holdfast"
	"holdfast/engine/cluster/internal/dial"
	"holdfast/engine/cluster/internal/mux"
	"holdfast/fence"
)

// Options configures a client. Zero fields select the defaults. The lease settings
// have the same defaults and constraints as in [holdfast.Options].
type Options struct {
	// TTL is how long the service keeps the client's locks after their last contact. The
	// range is 1 s to 24 h; the default is 15 s.
	TTL time.Duration
	// Margin is how long before the end of the TTL the client gives up;
	// default TTL/10.
	Margin time.Duration
	// KeepaliveInterval is how often the lease is renewed; default TTL/6.
	KeepaliveInterval time.Duration
	// CallTimeout limits each keepalive, release and cancel. The default is
	// KeepaliveInterval. Other calls, such as Get and Put, use their context's deadline,
	// or 10 s if it has none.
	CallTimeout time.Duration
	// OpenTimeout limits [Dial] and the time to open a session. The default is 5 s.
	OpenTimeout time.Duration
	// Label describes the holder for display ("billing run on db7"), in at most 256
	// bytes. It does not affect ownership.
	Label string
	// Host is the host name for display, in at most 256 bytes. The default is the
	// system's host name.
	Host string
	// Clock is for tests; see [holdfast.Options].
	Clock func() time.Duration
	// Logger receives losses, failures and server changes. If nil, nothing is logged,
	// except as [holdfast.Options] describes.
	Logger *slog.Logger
	// TLS, if set, enables TLS and must trust the servers' certificates. If nil, the
	// client uses plaintext HTTP/2, which servers offer on loopback.
	TLS *tls.Config
	// TLSNow, if set, overrides TLS, so that certificates and CAs can be rotated at run
	// time. It is called like AuthTokenNow, and a new first element of Certificates counts
	// like a new token. It must return promptly and never return nil.
	TLSNow func() *tls.Config
	// AuthToken, if set, is a bearer token that identifies the client to the access
	// policy. It is sent with every call, but never to another machine without TLS.
	// White space around it, such as a file's last newline, is ignored.
	AuthToken string
	// AuthTokenNow, if set, overrides AuthToken. It is called for each new connection,
	// after a denial and every two seconds, from any goroutine, and must return promptly.
	// Once the service accepts a new token, the client reconnects with it and keeps its
	// locks, waits and watches. [DialEnv] sets it to read a file.
	AuthTokenNow func() string
	// OperatorToken, if set, is sent in place of AuthToken, to authorize operator calls
	// such as [Client.Revoke].
	OperatorToken string
	// ServiceDomain, if set, is the domain of the only service that the client may use, as
	// in [ClusterStatus] and in tokens. Otherwise the client stays with the service that
	// answers first. Either way it skips the servers of other services.
	ServiceDomain string
	// Dialer opens connections; nil means a [net.Dialer]. It is for tests and
	// for tunnels.
	Dialer func(ctx context.Context, network, address string) (net.Conn, error)
	// Resolver looks up the servers' names; every address of a name is a
	// candidate for failover. nil means [net.DefaultResolver], unless Dialer is
	// set: then names go to Dialer unresolved.
	Resolver *net.Resolver
	// OnPulse, if not nil, is called after each keepalive succeeds or fails.
	OnPulse func(holdfast.PulseInfo)

	directInterval time.Duration // for tests; see [mux.Config]
}

// defaultDeadline is the longest a call of the client takes whose context has
// no deadline.
const defaultDeadline = 10 * time.Second

// locker is the part of o that package holdfast checks and keeps.
func (o *Options) locker() *holdfast.Options {
	return &holdfast.Options{
		TTL: o.TTL, Margin: o.Margin, KeepaliveInterval: o.KeepaliveInterval,
		CallTimeout: o.CallTimeout, OpenTimeout: o.OpenTimeout,
		Label: o.Label, Host: o.host(), Clock: o.Clock, Logger: o.Logger, OnPulse: o.OnPulse,
	}
}

func (o *Options) host() string {
	if o.Host != "" {
		return o.Host
	}
	name, _ := os.Hostname() // for people only: "" will do
	return strings.ToValidUTF8(name, "")
}

// newMux validates the connection settings and returns a Mux that has not started.
func (o *Options) newMux(endpoints string) (*mux.Mux, error) {
	list, err := dial.ParseEndpoints(endpoints)
	if err == nil {
		err = dial.CheckToken(o.token(), o.TLS != nil || o.TLSNow != nil, list)
	}
	if _, malformed := fence.ParseDomain(o.ServiceDomain); err == nil && o.ServiceDomain != "" && malformed != nil {
		err = fmt.Errorf("the service domain is invalid: want 32 lower-case hexadecimal digits, as 'holdfast cluster status' shows them")
	}
	if err != nil {
		return nil, invalid("", "%v", err)
	}
	o.warnOfExpiry()
	own := *o // the caller may reuse o
	c := mux.Config{
		Config: dial.Config{Endpoints: list, Dial: o.dialer(), TLS: own.tls, Token: own.token, Domain: o.ServiceDomain},
		Logger: o.Logger, Rotates: o.AuthTokenNow != nil || o.TLSNow != nil, DirectInterval: o.directInterval,
	}
	if o.Resolver != nil || o.Dialer == nil {
		c.LookupHost = cmp.Or(o.Resolver, net.DefaultResolver).LookupHost
	}
	return mux.New(c), nil
}

// warnOfExpiry logs a fixed client certificate that is in the last week of its life, or in
// the last fifth of a short one. A source of changing certificates has its own warnings.
func (o *Options) warnOfExpiry() {
	if o.TLSNow != nil || o.TLS == nil || len(o.TLS.Certificates) == 0 {
		return
	}
	if c := o.TLS.Certificates[0].Leaf; c != nil && time.Until(c.NotAfter) < min(7*24*time.Hour, c.NotAfter.Sub(c.NotBefore)/5) {
		o.logger().Warn("the client certificate expires soon", "certificate", c.Subject.String(), "expires", c.NotAfter.UTC().Format(time.RFC3339))
	}
}

// tls returns the current TLS settings, or nil.
func (o *Options) tls() *tls.Config {
	if o.TLSNow != nil {
		return o.TLSNow()
	}
	return o.TLS
}

// token returns the current bearer token, or "".
func (o *Options) token() string {
	token := cmp.Or(o.OperatorToken, o.AuthToken)
	if o.OperatorToken == "" && o.AuthTokenNow != nil {
		token = o.AuthTokenNow()
	}
	return cmp.Or(strings.TrimSpace(token), token) // CheckToken refuses a blank one
}

func (o *Options) dialer() dial.Func {
	if o.Dialer != nil {
		return o.Dialer
	}
	return new(net.Dialer).DialContext
}

func (o *Options) logger() *slog.Logger {
	if o.Logger != nil {
		return o.Logger
	}
	return slog.New(slog.DiscardHandler)
}

// searchTimeout is how long Dial looks for a server at most.
func (o *Options) searchTimeout() time.Duration {
	if o.OpenTimeout > 0 {
		return o.OpenTimeout
	}
	return holdfast.DefaultOpenTimeout
}

// withDeadline bounds ctx for one call of the client.
func withDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, defaultDeadline)
}
